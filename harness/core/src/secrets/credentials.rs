//! Finds the credentials in URLs, connection strings and the commands that contain them.
//!
//! The text is a value of a plan, so it can be a whole shell script, with placeholders such as `{ip}`. No parser of one
//! syntax accepts that. Each form is therefore a pattern, whose group `value` is the credential.
use percent_encoding::percent_decode_str;
use regex_lite::{Captures, Regex};
use std::collections::BTreeSet;
use std::ops::Range;
use std::sync::LazyLock;

/// Length from which a text with digits is taken for a generated key.
const KEY_BYTES: usize = 16;
/// A shorter number in a parameter such as `token` is a fencing token or a counter.
const NUMBER_DIGITS: usize = 10;

/// A credential in a text.
#[derive(Debug)]
pub(super) struct Credential {
    pub range: Range<usize>,
    /// The syntax before and after it, such as `?token=` and nothing.
    pub context: (String, String),
}

/// Says whether a match of a pattern is a credential.
type Condition = fn(&Captures) -> bool;

fn regex(pattern: &str) -> Regex {
    Regex::new(pattern).expect("the pattern is valid")
}

/// The forms in which the place shows a credential. The groups `before` and `after` are its context.
static PLACES: LazyLock<[(Regex, Condition); 8]> = LazyLock::new(|| {
    let place = |pattern: &str, condition: Condition| (regex(pattern), condition);
    [
        // Many clients accept a password with `/` or `@`.
        place(
            r#"://(?:[^\s/:?;"{\[]|\{[^}]*\})*(?P<before>:)(?P<value>[^\s@"]+(?:@[^\s/?@,"']*)*)(?P<after>@)"#,
            |found| !PORT.is_match(&found["value"]),
        ),
        // A key in place of the user, as in a DSN of Sentry.
        place(
            r#"(?P<scheme>\w+):(?P<before>//)(?P<value>[^\s/:?;,@"'{]+)(?P<password>:[^\s@/]*)?(?P<after>@)"#,
            |found| {
                let has_no_users = ["http", "https", "nats", "redis", "rediss"].contains(&&found["scheme"]);
                is_generated(&found["value"]) || (has_no_users && found.name("password").is_none())
            },
        ),
        // A URL in a parameter of another one.
        place(
            r"(?i)%3A%2F%2F[\w.~-]*(?P<before>%3A)(?P<value>[^\s&/]+?)(?P<after>%40)",
            |_| true,
        ),
        // Without a scheme, as for the MySQL driver of Go.
        place(
            r#"(?:^|[\s'"=])[\w.-]+(?P<before>:)(?P<value>\S+?)(?P<after>@)(?:\w*\(|/|[\w.{}-]+:\d{2,5}\b)"#,
            |found| !found["value"].contains("//") && !found["value"].starts_with("oracle:"),
        ),
        place(
            r"jdbc:oracle:\w+:[\w$#]+(?P<before>/)(?P<value>\S+?)(?P<after>@)",
            |_| true,
        ),
        place(
            r#"(?i)(?P<before>authorization: *(?:bearer|basic|token) +)(?P<value>[^\s'"]+)"#,
            |_| true,
        ),
        place(
            r#"\bcurl\b[^\n|;]*? (?:-u|--user) +['"]?(?P<before>[\w.@-]*:)(?P<value>[^\s'"]+)"#,
            |_| true,
        ),
        // The statement or the flag that sets the password of a URL.
        place(
            r#"(?i)(?P<before>\b(?:password|identified by) +'|--(?:password|requirepass) +['"]?)(?P<value>[^\s'"]+)"#,
            |found| !found["value"].starts_with('-'),
        ),
    ]
});

/// What follows the colon in a URL without an account.
static PORT: LazyLock<Regex> = LazyLock::new(|| regex(r"^(?:\d{1,5}|\{port\}|\$\{?\w+\}?)[/?,;'#)|]"));
/// The name of a parameter, up to the start of its value.
static PARAMETER: LazyLock<Regex> =
    LazyLock::new(|| regex(r#"(?P<name>[A-Za-z][\w.-]*)(?P<sign> *= *|\\?" *: *)(?P<quote>\\?['"])?"#));
/// A key that only connection strings have. These allow spaces in more places than a shell does.
static CONNECTION_KEY: LazyLock<Regex> =
    LazyLock::new(|| regex(r"(?i)\b(?:host|hostaddr|dbname|server|data source|user id|uid) *="));
/// The end of a value without quotes: in a query, in ADO.NET and ODBC, and in other places.
static ENDS: LazyLock<[Regex; 3]> = LazyLock::new(|| {
    [
        r#"[\s&#'"]|\\['"]|$"#,
        r#" *(?:[;\n'"]|\\['"]|$)"#,
        r#"[\s'"]|\\['"]|;[\w ]+=|[;,&](?:\s|$|\w+=)|$"#,
    ]
    .map(regex)
});
/// A variable, a placeholder or a value that switches a feature.
static NO_LITERAL: LazyLock<Regex> = LazyLock::new(|| {
    regex(r"\$[{(]|^\$[A-Z_\d]+$|^`|^\{[\w:]*\}$|^(?:%s|\?|\*+)$|^(?i:true|false|yes|no|on|off|none|null)$")
});

/// Returns the credentials in `text`. They can overlap.
pub(super) fn find(text: &str) -> Vec<Credential> {
    // Most values of a plan are names and times.
    if !text.contains(['@', '=', '%', ':', '\'']) && !text.contains("--") {
        return Vec::new();
    }
    let by_place = PLACES.iter().flat_map(|(pattern, condition)| {
        let matches = pattern.captures_iter(text).filter(condition);
        matches.filter_map(|found| {
            let part = |name| found.name(name).map_or("", |part| part.as_str()).to_string();
            let credential = Credential {
                range: found.name("value")?.range(),
                context: (part("before"), part("after")),
            };
            // The colon of a placeholder looks like that of an account.
            (!found[0].contains("<secret")).then_some(credential)
        })
    });
    let by_name = PARAMETER
        .captures_iter(text)
        .filter_map(|found| parameter(text, &found));
    let is_literal = |credential: &Credential| {
        let value = &text[credential.range.clone()];
        !value.is_empty() && !value.contains("<secret") && !NO_LITERAL.is_match(value)
    };
    by_place.chain(by_name).filter(is_literal).collect()
}

fn is_generated(value: &str) -> bool {
    value.len() >= KEY_BYTES && value.contains(|letter: char| letter.is_ascii_digit())
}

/// Returns the value of the parameter that `found` names, if it is a credential.
fn parameter(text: &str, found: &Captures) -> Option<Credential> {
    let whole = found.get(0)?;
    let name = found["name"].to_ascii_lowercase();
    let before = text[..whole.start()].trim_end_matches(' ');
    let rest = &text[whole.end()..];
    let is_json = found["sign"].contains(':');
    let is_in_query = text[..whole.start()].ends_with(['?', '&']);
    let is_in_connection = !is_in_query && CONNECTION_KEY.is_match(text);
    let is_in_list = before.ends_with(';');
    let (skipped, length) = match found.name("quote").map(|quote| quote.as_str()) {
        // The quote can also end the string that has an empty parameter.
        Some(_) if rest.starts_with(char::is_whitespace) => return None,
        Some(quote) => (0, quoted_length(rest, quote)?),
        None if is_json => return None,
        None if is_in_list && rest.starts_with('{') && !rest.starts_with("{name}") => {
            (1, quoted_length(&rest[1..], "}")?)
        }
        None if is_in_query => (0, ENDS[0].find(rest)?.start()),
        None if is_in_list && is_in_connection && ["password", "pwd"].contains(&name.as_str()) => {
            (0, ENDS[1].find(rest)?.start())
        }
        None => (0, ENDS[2].find(rest)?.start()),
    };
    let value = &rest[skipped..skipped + length];
    let ends_with = |words: &[&str]| words.iter().any(|word| name.ends_with(word));
    let is_password = ends_with(&["password", "passwd", "passphrase", "secret", "pwd", "_pass"]) || name == "pass";
    let is_number = value.len() < NUMBER_DIGITS && value.bytes().all(|byte| byte.is_ascii_digit());
    let is_credential = if is_password {
        // In SQL, `password = other` compares two columns. `PWD` is also the folder of a shell.
        (is_json || is_in_connection || !found["sign"].contains(' ')) && !(name == "pwd" && value.starts_with('/'))
    } else if ends_with(&["token", "apikey", "api_key", "api-key", "signature"]) || ["auth", "sig"].contains(&&*name) {
        is_generated(value) || ((is_in_query || is_in_list || is_json) && !is_number)
    } else {
        // A parameter such as `key` usually names a lock.
        super::is_secret_name(&name) && is_generated(value) && !value.starts_with('/') && (is_in_query || is_in_list)
    };
    let start = whole.end() + skipped;
    is_credential.then(|| Credential {
        range: start..start + length,
        context: (text[whole.start()..start].to_string(), String::new()),
    })
}

/// Returns the position of the closing `quote`. A backslash or a second quote escapes it.
fn quoted_length(text: &str, quote: &str) -> Option<usize> {
    let mut from = 0;
    loop {
        let at = from + text[from..].find(quote)?;
        from = at + quote.len();
        if text[from..].starts_with(quote) && text[from + quote.len()..].starts_with(char::is_alphanumeric) {
            from += quote.len();
        } else if !text[..at].ends_with('\\') {
            return Some(at);
        }
    }
}

/// Returns what a program can make of a credential that is written as `written`, including this text itself.
pub(super) fn readings(written: &str) -> BTreeSet<String> {
    let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
    let unescaped = ["\\'", "\\\"", "\\\\", "''", "\"\"", "}}"]
        .iter()
        .fold(written.to_string(), |text, escape| text.replace(escape, &escape[1..]));
    BTreeSet::from([
        written.to_string(),
        decoded(written),
        decoded(&decoded(written)),
        decoded(&written.replace('+', " ")),
        unescaped,
    ])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(text: &str) -> BTreeSet<&str> {
        find(text).into_iter().map(|found| &text[found.range]).collect()
    }

    #[test]
    fn each_form_has_its_credential() {
        let key = "0123456789abcdef0123456789abcdef";
        for (form, credential) in [
            ("postgres://app:§@s1/app", "madeup"),
            ("postgres://app:§@s1:5432,s2:5432/app?x=a@b", "p%40ss"),
            ("postgresql+psycopg://app:§@s1/app", "a/b#c?d@e:f"),
            ("postgres://app@azure:§@{ip:s1}/app", "it's"),
            ("redis://:§@{ip}:6379", "1234"),
            ("redis://§@s1", "madeup"),
            ("psql 'postgres://app:§@s1' -c 'SELECT 1' x@y", "$madeup"),
            ("https://§@o1.ingest.test/42", key),
            ("https://§:@api.test", key),
            ("http://{ip}:8080/status?verbose=1&token=§#top", "madeup"),
            ("curl 'http://c1/?access_token=§'", "ma%2Bde"),
            ("https://maps.test/?key=§&q=1", key),
            ("https://s3.test/a?X-Amz-Signature=§", key),
            ("http://proxy/?to=redis%3A%2F%2Fapp%3A§%40s1", "ma%2540de"),
            ("jdbc:postgresql://s1:5432/app?user=app&password=§&ssl=true", "a;b"),
            ("jdbc:sqlserver://s1:1433;user=a@b;password={§};x=1", "a;b}}c"),
            ("jdbc:oracle:thin:scott/§@s1:1521/app", "tiger"),
            ("host=s1 password=§ dbname=app", "a;b,c"),
            ("psql \"host=s1 password = '§'\"", r"a b\'c"),
            ("Server=s1;User Id=app;Password=§;Pooling=true", "a b=c"),
            ("Password=§;Host=s1", "madeup"),
            ("Server=s1; Pwd=\"§\"", "a;b"),
            ("AccountName=a;AccountKey=§;Suffix=b", "bWFkZXVwbWFkZXVw1234=="),
            ("s1:6379,password=§,ssl=false", "madeup"),
            ("app:§@tcp(s1:3306)/app", "a@b/c"),
            ("migrate -database mysql://app:§@tcp(s1)/app", "madeup"),
            ("--dsn=app:§@/app", "madeup"),
            ("app:§@s1:5432", "madeup"),
            ("cd x; PGPASSWORD=§ psql -h s1", "madeup"),
            ("mysql --password=§; true", "madeup"),
            ("psql -c \"CREATE USER app PASSWORD '§'\"", "madeup"),
            ("curl -s -u app:§ http://c1", "madeup"),
            ("curl -H 'Authorization: Bearer §' http://c1", "madeup"),
            (r#"{"user": "app", "password": "§"}"#, "madeup"),
        ] {
            let text = form.replace('§', credential);
            assert_eq!(values(&text), BTreeSet::from([credential]), "{text}");
        }
    }

    #[test]
    fn other_text_has_none() {
        for text in [
            "postgres://app@s1:5432/app?options=a@b",
            "http://{ip:s1}:{port}/users/a@b",
            "http://[::1]:80/a@b http://c1:$PORT/a@b",
            "ssh://git@host/repo",
            "redis://:${REDIS_AUTH}@{ip}:7000",
            "postgres://app:$PASSWORD@s1 postgres://app:<secret>@s1",
            "https://<secret:SENTRY_DSN_SECRET>@host/1?token=<secret:A>",
            "http://c1/write?token=17&key=leader&auth=none&name={name}",
            "process:program@leader",
            "redis:7@sha256:0123456789abcdef",
            "echo token=abc key=jobs",
            "PGPASSWORD=\"$DB_PASSWORD\" PWD=/tmp ALLOW_EMPTY_PASSWORD=yes PASSWORD_FILE=/run/a",
            "postgres -c password_encryption=md5",
            "psql 'host=s1 password=' -c 'SELECT 1'",
            "SELECT id FROM users WHERE password = old OR password=''",
            "postgres://s1/app?sslkey=/etc/keys/client-2024.key&passfile=pass",
        ] {
            assert_eq!(values(text), BTreeSet::new(), "{text}");
        }
    }
}
