//! Finds out whether this machine forbids the namespaces of a local cluster, and which setting allows them.
use nix::errno::Errno;
use nix::sys::wait::{WaitStatus, waitpid};
use nix::unistd::{ForkResult, fork};
use std::path::Path;

/// The setting that forbids user namespaces.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Restriction {
    /// AppArmor allows user namespaces only to programs with a profile. This is the default of Ubuntu 24.04.
    AppArmor,
    /// The sysctl setting with this name is 0.
    Sysctl(&'static str),
    /// The process has a seccomp filter, for example docker's default profile.
    Seccomp,
    /// No known setting explains the error.
    Other(Errno),
}

const APPARMOR_SYSCTL: &str = "kernel.apparmor_restrict_unprivileged_userns";
const SYSCTL_FILE: &str = "/etc/sysctl.d/60-splitbrain.conf";

impl Restriction {
    /// Tries to create the namespaces in a child process. Returns `None` if this works, and also after an error that
    /// is no restriction, such as a lack of memory.
    pub fn find() -> Option<Restriction> {
        let error = try_namespaces().err()?;
        let is_refusal = [Errno::EPERM, Errno::EACCES, Errno::ENOSPC, Errno::ENOSYS].contains(&error);
        is_refusal.then(|| Restriction::explaining(error, |path| std::fs::read_to_string(path).unwrap_or_default()))
    }

    fn explaining(error: Errno, read: impl Fn(&str) -> String) -> Restriction {
        let sysctl = |name: &str| read(&format!("/proc/sys/{}", name.replace('.', "/")));
        let switches = ["user.max_user_namespaces", "kernel.unprivileged_userns_clone"];
        // A container also sees the sysctl settings of its machine, but its filter refuses the call first.
        if error == Errno::EPERM && read("/proc/self/status").contains("Seccomp:\t2") {
            Restriction::Seccomp
        } else if let Some(name) = switches.into_iter().find(|name| sysctl(name).trim() == "0") {
            Restriction::Sysctl(name)
        } else if sysctl(APPARMOR_SYSCTL).trim() == "1" {
            Restriction::AppArmor
        } else {
            Restriction::Other(error)
        }
    }

    /// Returns the reason in a few words.
    pub fn reason(self) -> String {
        match self {
            Restriction::AppArmor => "AppArmor forbids user namespaces to ordinary users".into(),
            Restriction::Sysctl(name) => format!("the sysctl setting {name} forbids user namespaces"),
            Restriction::Seccomp => "user namespaces are forbidden here, probably by a container's profile".into(),
            Restriction::Other(error) => format!("the kernel refuses user namespaces ({})", error.desc()),
        }
    }

    /// Returns the commands that allow user namespaces. `program` is the absolute path of the splitbrain binary.
    pub fn instructions(self, program: &Path) -> String {
        let set = |name: &str, value: u32| {
            format!("echo '{name} = {value}' | sudo tee -a {SYSCTL_FILE}\nsudo sysctl --load {SYSCTL_FILE}\n")
        };
        match self {
            Restriction::AppArmor => format!(
                "To allow user namespaces only to this program, install an AppArmor profile:\n\n\
                 sudo tee /etc/apparmor.d/splitbrain <<'END'\n\
                 abi <abi/4.0>,\n\
                 include <tunables/global>\n\
                 profile splitbrain \"{}\" flags=(unconfined) {{\n  userns,\n}}\n\
                 END\n\
                 sudo apparmor_parser --replace /etc/apparmor.d/splitbrain\n\n\
                 Or allow them to all programs:\n\n{}",
                apparmor_literal(program),
                set(APPARMOR_SYSCTL, 0)
            ),
            Restriction::Sysctl(name) => {
                let value = if name.starts_with("user.max") { 10_000 } else { 1 };
                format!("To allow user namespaces, run:\n\n{}", set(name, value))
            }
            Restriction::Seccomp => format!(
                "To allow user namespaces in a container, start it with:\n\n\
                 docker run --security-opt seccomp=unconfined --security-opt apparmor=unconfined ...\n\n\
                 If the container's machine uses Ubuntu 24.04 or later, also run there:\n\n{}",
                set(APPARMOR_SYSCTL, 0)
            ),
            Restriction::Other(_) => "The environment local needs a kernel with CONFIG_USER_NS, and does not work \
                                      inside a chroot. The other environments need no user namespaces.\n"
                .into(),
        }
    }
}

/// AppArmor reads a path as a pattern, in which a backslash and three octal digits stand for one byte.
fn apparmor_literal(path: &Path) -> String {
    let escape = |&byte: &u8| match byte.is_ascii_alphanumeric() || b"/._- ".contains(&byte) {
        true => char::from(byte).to_string(),
        false => format!("\\{byte:03o}"),
    };
    path.as_os_str().as_encoded_bytes().iter().map(escape).collect()
}

/// AppArmor lets a process create a user namespace, but denies its capabilities there. The mount call needs one.
fn try_namespaces() -> Result<(), Errno> {
    let namespaces = libc::CLONE_NEWUSER | libc::CLONE_NEWNET | libc::CLONE_NEWNS | libc::CLONE_NEWPID;
    // SAFETY: the child makes only system calls, so other threads of the parent do not matter.
    match unsafe { fork() }? {
        // SAFETY: the arguments are valid, and the mount call changes only the child's own namespace.
        ForkResult::Child => unsafe {
            let none = std::ptr::null();
            let private = libc::MS_REC | libc::MS_PRIVATE;
            let works =
                libc::unshare(namespaces) == 0 && libc::mount(none, c"/".as_ptr(), none, private, none.cast()) == 0;
            libc::_exit(if works { 0 } else { Errno::last_raw() })
        },
        ForkResult::Parent { child } => match waitpid(child, None)? {
            WaitStatus::Exited(_, code @ 1..) => Err(Errno::from_raw(code)),
            _ => Ok(()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn explain(error: Errno, files: &[(&str, &str)]) -> Restriction {
        let find = |path: &str| files.iter().find(|(name, _)| path.ends_with(name));
        Restriction::explaining(error, |path| find(path).map_or("", |file| file.1).to_string())
    }

    #[test]
    fn the_settings_of_the_machine_select_the_remedy() {
        let ubuntu = [
            ("apparmor_restrict_unprivileged_userns", "1\n"),
            ("unprivileged_userns_clone", "1\n"),
        ];
        assert_eq!(explain(Errno::EACCES, &ubuntu), Restriction::AppArmor);
        assert_eq!(explain(Errno::EPERM, &ubuntu), Restriction::AppArmor);
        let container = [ubuntu[0], ("status", "NoNewPrivs:\t0\nSeccomp:\t2\n")];
        assert_eq!(explain(Errno::EPERM, &container), Restriction::Seccomp);
        let limit = explain(Errno::ENOSPC, &[("max_user_namespaces", "0\n")]);
        assert!(
            limit
                .instructions("/x".as_ref())
                .contains("'user.max_user_namespaces = 10000'")
        );
        assert_eq!(explain(Errno::EPERM, &[]), Restriction::Other(Errno::EPERM));
    }

    #[test]
    fn the_apparmor_profile_names_only_this_program() {
        let text = Restriction::AppArmor.instructions("/home/a b/*\"/splitbrain".as_ref());
        let profile =
            "profile splitbrain \"/home/a b/\\052\\042/splitbrain\" flags=(unconfined) {\n  userns,\n}\nEND\n";
        assert!(text.contains(profile) && text.contains("userns = 0'"), "{text}");
    }
}
