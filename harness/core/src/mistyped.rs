//! Tells a user who has typed an unknown name which names exist.

/// Returns the known name that `typed` most probably stands for. At most a third of its characters may differ.
pub fn nearest<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> Option<&'a str> {
    let limit = (typed.len() / 3).min(3);
    let of_similar_length = known
        .into_iter()
        .filter(|name| name.len().abs_diff(typed.len()) <= limit);
    let distances = of_similar_length.map(|name| (strsim::damerau_levenshtein(typed, name), name));
    let (distance, name) = distances.min()?;
    (1..=limit).contains(&distance).then_some(name)
}

/// Returns the end of an error about the unknown name `typed`.
///
/// ```
/// # use splitbrain_core::mistyped::expected;
/// assert_eq!(expected("puase", ["kill", "pause"]), "did you mean 'pause'? expected one of kill, pause");
/// assert_eq!(expected("flood", ["kill", "pause"]), "expected one of kill, pause");
/// ```
pub fn expected<'a>(typed: &str, known: impl IntoIterator<Item = &'a str>) -> String {
    let known: Vec<_> = known.into_iter().collect();
    let list = format!("expected one of {}", known.join(", "));
    match nearest(typed, known) {
        Some(name) => format!("did you mean '{name}'? {list}"),
        None => list,
    }
}
