//! Implements `splitbrain init`, which writes the plan for an unmodified program.
use crate::args::InitArgs;
use crate::exit::{self, Failure};
use crate::interrupts;
use crate::output::print;
use crate::status_line::StatusLine;
use splitbrain_core::deploy::SYSTEM_NAME;
use splitbrain_core::escape::escape_lines;
use splitbrain_core::model::{DeployedProgram, Model};
use splitbrain_core::{Environment, Plan};
use splitbrain_experiment::plan_file::{read_without_kinds, shell_quote};
use splitbrain_experiment::{Discovery, Harness, Progress};
use std::io::IsTerminal;
use std::path::{Path, PathBuf};
use std::process::ExitCode;

/// Files that mark the folder of a project whose command names no file, as `npm start` does.
const PROJECT_FILES: [&str; 5] = [
    "package.json",
    "pyproject.toml",
    "requirements.txt",
    "Gemfile",
    "pom.xml",
];

/// Runs `splitbrain init`.
pub fn init(args: &InitArgs) -> Result<ExitCode, Failure> {
    let (file, folder) = (args.output.display(), args.output.parent().unwrap_or(Path::new("")));
    if args.output.exists() && !args.force {
        let remedy = "name another file with --output, or replace it with --force";
        return Err(Failure::usage_error(format!("{file} exists: {remedy}")));
    }
    if !Path::new(".").join(folder).is_dir() || args.output.is_dir() {
        let remedy = "--output needs the name of a file in a folder that exists";
        return Err(Failure::usage_error(format!("cannot write {file}: {remedy}")));
    }
    let draft = draft(args)?;
    if args.fetch {
        crate::programs::install_missing(&draft)?;
    }
    let harness = Harness::of_the_binary(&args.store).with_progress(|progress| {
        if let Progress::Discovering(step) = progress {
            StatusLine::new(false).print_permanent_line(step);
        }
    });
    let cancellation = harness.cancellation();
    interrupts::watch_interrupts(move |count| match count {
        1 => cancellation.stop_runs_gracefully(),
        _ => std::process::exit(i32::from(exit::INTERRUPTED)),
    })?;
    let mut discoveries = harness.discover_all(&draft)?;
    let main = discoveries.remove(select(&discoveries));
    write(&args.output, &main.plan_text(&draft, folder))?;
    let service = match discoveries.is_empty() {
        true => String::new(),
        false => format!(" It tests the service {}.", escape_lines(&main.service)),
    };
    let mut text = format!("\n{}\n", main.signal_text());
    text += &match &main.logs {
        None => format!(
            "{} {}\nThe plan is {file}.{service} Next",
            main.failovers(),
            main.duration(&draft)
        ),
        Some(logs) => format!(
            "The logs are in {}.\nThe plan {file} needs a signal.{service} Then",
            logs.display()
        ),
    };
    text += &format!(": splitbrain run {}\n", shell_quote(&file.to_string()));
    for other in &discoveries {
        let (service, file) = (escape_lines(&other.service), file_of(other, &args.output));
        text += &match &other.logs {
            Some(logs) => format!(
                "The service {service} showed no election. Its logs are in {}.\n",
                logs.display()
            ),
            None if file.exists() && !args.force => {
                format!(
                    "The service {service} has an election too, but {} exists.\n",
                    file.display()
                )
            }
            None => {
                write(&file, &other.plan_text(&draft, folder))?;
                format!(
                    "The service {service} has an election too. Its plan is {}.\n",
                    file.display()
                )
            }
        };
    }
    print(&text)?;
    Ok(ExitCode::from(main.signal.map_or(exit::UNKNOWN_VERDICT, |_| 0)))
}

/// Returns the index of the discovery for the main plan. A coordination service does not replace its application.
fn select(discoveries: &[Discovery]) -> usize {
    let proven = Vec::from_iter((0..discoveries.len()).filter(|n| discoveries[*n].signal.is_some()));
    let preferred = proven.iter().find(|n| !discoveries[**n].is_coordination_service());
    let preferred = preferred.copied().unwrap_or(0);
    if proven.len() < 2 || !std::io::stdin().is_terminal() || !std::io::stderr().is_terminal() {
        return preferred;
    }
    let name = |n: &usize| escape_lines(&discoveries[*n].service).to_string();
    loop {
        let (names, mut answer) = (Vec::from_iter(proven.iter().map(name)).join(", "), String::new());
        let question = format!(
            "These services have an election: {names}. Which one? [{}]",
            name(&preferred)
        );
        StatusLine::new(false).print_permanent_line(&question);
        if std::io::stdin().read_line(&mut answer).is_err() || answer.trim().is_empty() {
            return preferred;
        } else if let Some(chosen) = proven.iter().find(|n| name(n) == answer.trim()) {
            return *chosen;
        }
    }
}

/// Returns the file for the plan of a further service, for example `splitbrain-etcd.toml`.
fn file_of(discovery: &Discovery, main: &Path) -> PathBuf {
    let service = discovery.service.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
    let stem = main.file_stem().unwrap_or_default().display();
    main.with_file_name(format!("{stem}-{service}.toml"))
}

/// Prints the plan if it cannot be written, so that it is not lost.
fn write(file: &Path, text: &str) -> Result<(), Failure> {
    std::fs::write(file, text).or_else(|error| {
        print(text)?;
        Err(Failure::harness_error(format!(
            "failed to write {}: {error}",
            file.display()
        )))
    })
}

/// Returns the plan that starts the program.
fn draft(args: &InitArgs) -> Result<Plan, Failure> {
    let mut plan = match &args.plan {
        Some(path) => read_without_kinds(path)?,
        None => Plan::new(SYSTEM_NAME, Environment::Local),
    };
    if plan.system != SYSTEM_NAME {
        let remedy = "give the command of your program after --, or a plan with [deploy.candidate]";
        return Err(Failure::usage_error(format!("the plan starts no program: {remedy}")));
    }
    plan.environment = args.env.unwrap_or(plan.environment);
    args.hosts.apply_to_plan(&mut plan).map_err(Failure::usage_error)?;
    let has_folder = needs_folder(args, &plan);
    let has_containers = plan.uses_containers_of_user() || plan.attaches();
    let mut deploy = Model::of(&plan).deploy;
    deploy.server_system = args.servers.clone().or(deploy.server_system.take());
    deploy.failure_timeout = args.failure_timeout.or(deploy.failure_timeout);
    let has_server_units = deploy.server.iter().any(|server| !server.units.is_empty());
    let has_servers = deploy.server_system.is_some() || (has_containers && !has_server_units);
    let program = match has_servers || !deploy.candidate.command.is_empty() || !deploy.candidate.units.is_empty() {
        true => &mut deploy.candidate,
        false => deploy.server.get_or_insert_default(),
    };
    program.folder = program.folder.take().or(has_folder.then(|| ".".into()));
    if let Some(file) = &args.probes {
        let unreadable = |error| Failure::usage_error(format!("failed to read {}: {error}", file.display()));
        program.observe.get_or_insert_default().probes = Some(std::fs::read_to_string(file).map_err(unreadable)?);
    }
    set_command(program, &args.command);
    program.files.extend(args.files.iter().cloned());
    program.files.sort();
    program.files.dedup();
    program.ports.extend(&args.ports);
    program.setup = args.setup.clone().or(program.setup.take());
    for variable in &args.variables {
        let invalid = || Failure::usage_error(format!("invalid variable '{variable}': expected NAME=VALUE"));
        let (name, value) = variable.split_once('=').ok_or_else(invalid)?;
        program.env.insert(name.to_string(), value.to_string());
    }
    plan.deploy = deploy.encode();
    Ok(plan)
}

/// Returns `true` if the program lives in the current folder, and its hosts can read this folder.
fn needs_folder(args: &InitArgs, plan: &Plan) -> bool {
    let words = args
        .command
        .iter()
        .chain(&args.setup)
        .flat_map(|text| text.split([' ', '=', ':', '<', '\'', '"']));
    let mut paths = words
        .map(|word| word.trim_end_matches('*'))
        .chain(PROJECT_FILES)
        .map(Path::new);
    let current = std::env::current_dir().ok();
    let is_project = current != std::env::home_dir() && current.is_some_and(|it| it.parent().is_some());
    matches!(plan.environment, Environment::Local | Environment::Docker)
        && !args.command.is_empty()
        && is_project
        && paths.any(|path| path.is_relative() && path.exists())
}

/// Sets the command, and uploads each local file that it names. The copy of a file has no folder, so the files in the
/// folders of a project stay where they are.
fn set_command(program: &mut DeployedProgram, words: &[String]) {
    let has_folder = program.folder.is_some();
    let mut upload = |word: &str| {
        let path = Path::new(word);
        let stays = has_folder && word.trim_start_matches("./").contains('/');
        let name = path
            .file_name()
            .filter(|_| path.is_relative() && path.is_file() && !stays)?;
        program.files.push(word.trim_start_matches("./").to_string());
        Some(format!(
            "{}{}",
            if word.contains('/') { "./" } else { "" },
            name.display()
        ))
    };
    let words = match words {
        [] => return,
        [code] => Vec::from_iter(code.split(' ').map(|word| upload(word).unwrap_or_else(|| word.into()))),
        _ => Vec::from_iter(
            words
                .iter()
                .map(|word| shell_quote(&upload(word).unwrap_or_else(|| word.clone()))),
        ),
    };
    program.command = words.join(" ");
}
