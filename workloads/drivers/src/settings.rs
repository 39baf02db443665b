//! The settings of the clients on one host, and the choice of the driver.
use crate::connection::Connector;
use crate::http::{Http, Templates};
use crate::url::{InvalidClient, Scheme, Url, is_reference};
use serde::{Deserialize, Serialize};
use splitbrain_core::deploy::Client;
use splitbrain_core::{Name, Nanos};
use std::net::IpAddr;
use std::rc::Rc;

const MAX_CONNECTIONS: u16 = 64;

/// One address to which the clients of a host connect.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Address {
    /// URL without placeholders and without the password.
    pub url: String,
    /// Name and IP address of the server, if the URL stands for one server.
    pub server: Option<(Name, IpAddr)>,
    /// Whether this host reads the set from this address at the end.
    pub is_read_here: bool,
}

/// Settings of the clients on one host.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClientSettings {
    /// Host of the clients.
    pub host: Name,
    /// Position of the host among all hosts with clients, and the number of these hosts.
    pub position: (u64, u64),
    /// Name of the table or key of the run.
    pub data: String,
    /// The table of the plan.
    pub client: Client,
    /// Addresses to which the clients connect. All hosts have the same number of them.
    pub addresses: Vec<Address>,
    /// Addresses and host names that stand for each server.
    pub servers: Vec<(String, Name)>,
    /// Time between the starts of two operations of a client.
    pub interval: Nanos,
    /// Whether the clients add numbers to the set.
    pub uses_set: bool,
    /// Whether the clients write and read the register.
    pub uses_register: bool,
}

impl ClientSettings {
    /// Returns the driver for `address`. The password comes from the environment.
    ///
    /// # Errors
    /// Returns an error if the URL or a template is invalid.
    pub fn connector(&self, address: &Address) -> Result<Box<dyn Connector>, InvalidClient> {
        let mut url = Url::parse(&address.url)?;
        let data = self.data.clone();
        url.password = url.password.or(std::env::var(Client::PASSWORD_VARIABLE).ok());
        for host in &mut url.hosts {
            // Not every environment resolves the names of its hosts.
            host.ip = host.ip.or(address
                .server
                .filter(|(name, _)| name.as_str() == host.name)
                .map(|(_, ip)| ip));
        }
        Ok(match url.scheme {
            #[cfg(not(feature = "databases"))]
            Scheme::Postgres | Scheme::Redis | Scheme::Sentinel | Scheme::Cluster => {
                return Err(InvalidClient::WithoutHosts);
            }
            #[cfg(feature = "databases")]
            Scheme::Postgres => Box::new(crate::postgres::Postgres { url, data }),
            #[cfg(not(feature = "openssl"))]
            Scheme::MySql | Scheme::MongoDb => return Err(InvalidClient::WithoutHosts),
            #[cfg(feature = "openssl")]
            Scheme::MySql => Box::new(crate::mysql::MySql {
                chooses_server: address.server.is_some() || url.hosts.len() > 1,
                url,
                data,
            }),
            #[cfg(feature = "openssl")]
            Scheme::MongoDb => {
                url.mongodb.is_direct |= address.server.is_some();
                let names = self.servers.iter().map(|(word, _)| word.clone()).collect();
                Box::new(crate::mongodb::MongoDb::new(url, data, names))
            }
            #[cfg(feature = "databases")]
            Scheme::Redis | Scheme::Sentinel | Scheme::Cluster => Box::new(crate::redis::Redis::new(url, data)),
            Scheme::Http => Box::new(Http {
                url,
                templates: Rc::new(Templates::new(&self.client, &data)?),
            }),
        })
    }
}

/// Checks the table `client`. `url` is its URL without placeholders.
///
/// # Errors
/// Returns an error that names the key, and says how to correct it.
pub fn check(client: &Client, url: &str, uses_register: bool) -> Result<(), InvalidClient> {
    let invalid = |key, problem: &str| {
        Err(InvalidClient::Key {
            key,
            problem: problem.to_string(),
        })
    };
    let url = Url::parse(url)?;
    if client.is_direct() && (url.hosts.len() > 1 || matches!(url.scheme, Scheme::Sentinel | Scheme::Cluster)) {
        return invalid(
            "url",
            "with {name} or {ip} stands for one server: remove the placeholder, or use one plain host",
        );
    } else if url.sentinel_password.as_deref().is_some_and(|text| !is_reference(text)) {
        return invalid(
            "url",
            "would store the password of the sentinels: write sentinel_password=${NAME}, with a variable of the hosts",
        );
    } else if client.connections.is_some_and(|count| count.get() > MAX_CONNECTIONS) {
        return invalid("connections", "must be from 1 to 64");
    } else if !(Nanos::millis(10)..=Nanos::secs(5)).contains(&client.operation_timeout()) {
        return invalid("timeout", "must be from 10ms to 5s");
    }
    let of_http = [
        ("write", client.write.is_some(), !uses_register || client.read.is_some()),
        ("read", client.read.is_some(), client.write.is_some()),
        ("set", client.set.is_some(), uses_register),
        ("get", client.get.is_some(), uses_register),
        ("remove", client.remove.is_some(), false),
        ("values", client.values.is_some(), false),
        ("base64", client.base64.is_some(), false),
        ("rejected", client.rejected.is_some(), false),
        ("acknowledged", client.acknowledged.is_some(), false),
    ];
    for (key, is_set, is_needed) in of_http {
        match url.scheme {
            Scheme::Http if is_needed && !is_set => {
                return invalid(
                    key,
                    "is missing: HTTP needs write and read, and set and get for the workload register",
                );
            }
            Scheme::Http => {}
            _ if is_set => return invalid(key, "belongs to a url with http or https: remove it"),
            _ => {}
        }
    }
    Templates::new(client, "run").map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_has_only_a_reference_to_the_password_of_the_sentinels() {
        let check = |value| {
            let url = format!("redis+sentinel://a/shop?sentinel_password={value}");
            check(&Client::default(), &url, false).map_err(|error| error.to_string())
        };
        assert_eq!(check("${WATCH_PASSWORD}"), Ok(()));
        assert!(check("hunter2").is_err_and(|error| error.contains("${NAME}") && !error.contains("hunter2")));
    }
}
