use super::Talk;

fn sized(bytes: &[u8]) -> Vec<u8> {
    [&ints(&[bytes.len() as i32]), bytes].concat()
}

fn ints(numbers: &[i32]) -> Vec<u8> {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

fn part(operation: i32, is_end: bool) -> Vec<u8> {
    [ints(&[operation]), vec![is_end.into()], ints(&[-1])].concat()
}

/// A ping is answered between the call and its answer.
pub fn call(operation: i32, fields: &[u8], error: i32, result: &[u8]) -> Talk {
    Talk::default()
        .client(sized(&[0; 45]))
        .server(sized(&[0; 37]))
        .client(sized(&[&ints(&[7, operation]), fields].concat()))
        .server(sized(&ints(&[-2, 0, 0, 0])))
        .server(sized(&[&ints(&[7, 0, 0, error]), result].concat()))
}

pub fn talks() -> Vec<Talk> {
    let set = [sized(b"/a"), sized(b"secret"), ints(&[3])].concat();
    let node = [sized(b"/b"), ints(&[3])].concat();
    let create = [
        sized(b"/c"),
        ints(&[-1, 1, 31]),
        sized(b"world"),
        sized(b"anyone"),
        ints(&[0]),
    ]
    .concat();
    let parts = [(13, &node), (1, &create), (5, &set), (2, &node)];
    let mut multi = parts
        .map(|(operation, fields)| [part(operation, false), fields.clone()].concat())
        .concat();
    multi.extend(part(-1, true));
    vec![
        call(14, &multi, 0, &part(13, false)).gives("Ok Ok Ok"),
        call(14, &multi, 0, &part(-1, false)).gives("Fail Fail Fail"),
        call(5, &set, 0, &[]).gives("Ok"),
        call(5, &set, -103, &[]).gives("Fail"),
        call(1, &create, -118, &[]).gives("Info"),
        call(4, &node, 0, &[]).gives("Ok"),
        call(9, &node, 0, &[]).gives(""),
    ]
}

#[test]
fn each_change_of_a_multi_has_a_line() {
    assert_eq!(talks()[0].lines(), ["create /c", "set /a secret", "delete /b"]);
}
