//! The order of the broker names in a route of Java, if they have registered in the order of their
//! names and none has left.

/// The order of `queueDatas`: a `HashMap` that got one name after the other.
pub fn of_queues<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> Vec<T> {
    in_table(names, |len, buckets| len > buckets / 4 * 3)
}

/// The order of `brokerDatas`: a `HashSet` that JDK 17 has made from all names at once.
pub fn of_brokers<T: AsRef<str>>(names: impl IntoIterator<Item = T>) -> Vec<T> {
    in_table(names, |len, buckets| len >= buckets / 4 * 3)
}

fn in_table<T: AsRef<str>>(
    names: impl IntoIterator<Item = T>,
    is_too_full: impl Fn(u32, u32) -> bool,
) -> Vec<T> {
    let mut names: Vec<T> = names.into_iter().collect();
    let mut buckets = 16;
    while is_too_full(names.len() as u32, buckets) {
        buckets *= 2;
    }
    names.sort_by_cached_key(|name| (bucket(name.as_ref(), buckets), name.as_ref().to_owned()));
    names
}

/// The bucket of a string in a hash table with `buckets` buckets.
pub fn bucket(text: &str, buckets: u32) -> u32 {
    let step = |hash: u32, unit: u16| hash.wrapping_mul(31).wrapping_add(u32::from(unit));
    let hash = text.encode_utf16().fold(0, step);
    (hash ^ hash >> 16) & (buckets - 1)
}
