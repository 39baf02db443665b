//! Tests of the recorder with slow, blocked and full disks.
use super::*;
use splitbrain_core::event::{Body, Kind, Process, RunPhase};
use splitbrain_core::history::{History, SCHEMA_VERSION};
use splitbrain_core::{Environment, Nanos, Plan};

fn header() -> Header {
    Header {
        schema_version: SCHEMA_VERSION,
        harness: None,
        seed: 7,
        plan: Plan::new("raft", Environment::Sim),
        hosts: vec![],
        promises: vec![],
        belief_source: String::new(),
        versions: Default::default(),
    }
}

fn event(index: u64) -> Event {
    let body = Body::Phase { phase: RunPhase::Setup };
    Event {
        index,
        time: Nanos(index),
        process: Process::Control,
        kind: Kind::Info,
        body,
        error: None,
    }
}

fn read(path: &Path) -> History {
    History::read(std::io::BufReader::new(File::open(path).unwrap())).unwrap()
}

#[test]
fn recorded_events_can_be_read() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    let mut recorder = Recorder::create(&path, &header()).unwrap();
    (0..1000).for_each(|i| recorder.record(&event(i)).unwrap());
    recorder.close().unwrap();
    let history = read(&path);
    assert_eq!(
        (history.header, history.events.len(), history.partial_line_bytes),
        (header(), 1000, 0)
    );
}

#[test]
fn barrier_writes_all_lines() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    let mut recorder = Recorder::create(&path, &header()).unwrap();
    recorder.record(&event(0)).unwrap();
    recorder.wait_for_sync().unwrap();
    assert_eq!(read(&path).events.len(), 1);
}

/// The recorder waits if 1 KiB or more is not written yet.
fn on_a_pipe() -> (Recorder, std::io::PipeReader) {
    let (reader, writer) = std::io::pipe().unwrap();
    let disk = Disk::new(File::from(std::os::fd::OwnedFd::from(writer)), |_| Ok(()));
    (Recorder::start(disk, Path::new("pipe"), 1 << 10).unwrap(), reader)
}

fn aborted(index: u64, length: usize) -> Event {
    let why = "x".repeat(length);
    Event {
        body: Body::Aborted { why, unreachable: None },
        ..event(index)
    }
}

#[test]
fn lines_of_any_length_keep_their_order() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    let mut recorder = Recorder::create(&path, &header()).unwrap();
    let mut expected = serde_json::to_string(&header()).unwrap() + "\n";
    for i in 0..400 {
        // The lengths of the lines range from 8 bytes to more than the size of two buffers. The test uses more buffers
        // than the recorder keeps for reuse.
        let length = 8 << (i * 7 % 19);
        let event = aborted(i, length as usize);
        recorder.record(&event).unwrap();
        expected += &(serde_json::to_string(&event).unwrap() + "\n");
        if i % 97 == 0 {
            recorder.wait_for_sync().unwrap();
        }
    }
    recorder.close().unwrap();
    assert!(expected.len() > MAX_FREE_BUFFERS * BUFFER);
    assert!(
        std::fs::read_to_string(&path).unwrap() == expected,
        "the file has other lines"
    );
}

#[test]
fn barrier_includes_the_line_after_a_full_buffer() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    let mut recorder = Recorder::create(&path, &header()).unwrap();
    for i in 0..20 {
        recorder.record(&aborted(2 * i, BUFFER)).unwrap();
        let before = recorder.stats().syncs;
        recorder.record(&event(2 * i + 1)).unwrap();
        // The recorder writes the full buffer, but does not write the current buffer yet.
        while !recorder.lock().full.is_empty() {
            std::thread::yield_now();
        }
        recorder.wait_for_sync().unwrap();
        assert!(recorder.stats().syncs > before, "line {i} was not synced");
        assert_eq!(read(&path).events.len() as u64, 2 * i + 2);
    }
}

#[test]
fn lines_are_synced_without_a_barrier() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("history.jsonl");
    let mut recorder = Recorder::create(&path, &header()).unwrap();
    for i in 0..3 {
        recorder.record(&event(i)).unwrap();
        while recorder.stats().syncs <= i {
            std::thread::yield_now();
        }
        assert_eq!(read(&path).events.len() as u64, i + 1);
    }
    assert_eq!(recorder.stats().waits_for_disk, 0);
}

#[test]
fn record_waits_only_above_the_limit() {
    let (mut recorder, reader) = on_a_pipe();
    // The pipe is full immediately, because the test does not read from it. Bytes in the current buffer do not count as
    // unwritten.
    recorder.record(&aborted(0, BUFFER)).unwrap();
    let shared = Arc::clone(&recorder.shared);
    while shared.0.lock().unwrap().unwritten == 0 {
        std::thread::yield_now();
    }
    (1..1000).for_each(|i| recorder.record(&aborted(i, 100)).unwrap());
    assert_eq!(recorder.stats().waits_for_disk, 0);
    let one_more = std::thread::spawn(move || {
        let mut results = (0..).map(|i| recorder.record(&aborted(1000 + i, BUFFER / 2)));
        results.find_map(Result::err)
    });
    while shared.0.lock().unwrap().stats.waits_for_disk == 0 {
        std::thread::yield_now();
    }
    // After a write error, the waiting call and all later calls return the error.
    drop(reader);
    let error = one_more.join().unwrap().unwrap();
    assert!(error.starts_with("failed to write pipe: "), "{error}");
    assert_eq!(shared.0.lock().unwrap().stats.waits_for_disk, 1);
}

#[test]
fn record_continues_when_the_disk_does() {
    let (mut recorder, mut reader) = on_a_pipe();
    let shared = Arc::clone(&recorder.shared);
    let recording = std::thread::spawn(move || {
        (0..4).for_each(|i| recorder.record(&aborted(i, BUFFER)).unwrap());
        recorder.close().unwrap();
    });
    while shared.0.lock().unwrap().stats.waits_for_disk == 0 {
        std::thread::yield_now();
    }
    let mut text = String::new();
    std::io::Read::read_to_string(&mut reader, &mut text).unwrap();
    recording.join().unwrap();
    assert_eq!(text.lines().count(), 4);
    assert!(text.len() > 4 * BUFFER && text.ends_with("}\n"));
}

#[test]
fn record_does_not_wait_for_a_sync() {
    static GATE: Mutex<()> = Mutex::new(());
    let shut = GATE.lock().unwrap();
    let mut file = tempfile::NamedTempFile::new().unwrap();
    let disk = Disk::new(file.reopen().unwrap(), |_| {
        drop(GATE.lock().unwrap());
        Ok(())
    });
    let mut recorder = Recorder::start(disk, file.path(), MAX_UNWRITTEN_BYTES).unwrap();
    recorder.record(&event(0)).unwrap();
    while file.as_file().metadata().unwrap().len() == 0 {
        std::thread::yield_now();
    }
    // The first line is written, but the test still blocks the sync of this line.
    (1..100_000).for_each(|i| recorder.record(&event(i)).unwrap());
    let stats = recorder.stats();
    assert_eq!((stats.syncs, stats.waits_for_disk), (0, 0));
    drop(shut);
    recorder.close().unwrap();
    let mut text = String::new();
    std::io::Read::read_to_string(&mut file, &mut text).unwrap();
    assert_eq!(text.lines().count(), 100_000);
}

#[test]
fn error_of_a_full_disk_names_the_file() {
    let shared = Shared {
        current: b"x\n".to_vec(),
        closing: true,
        ..Shared::default()
    };
    let shared = (Mutex::new(shared), Condvar::new());
    let file = File::options().write(true).open("/dev/full").unwrap();
    let mut full = Disk::new(file, File::sync_data);
    write_until_closed(&shared, &mut full, Path::new("/dev/full"));
    let error = shared.0.lock().unwrap().error.clone().unwrap();
    assert!(
        error.contains("/dev/full") && error.contains("No space left"),
        "{error}"
    );
}
