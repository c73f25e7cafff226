//! Generated headers for the fuzz target `header`, and the share of them that the fast parser accepts.

use proptest::prelude::*;
use testkit::fuzz::header::laws;
use testkit::fuzz::seeded;
use testkit::request::Request;

use super::*;

/// Random text of the characters that matter to the fast parser: quotes, escapes, blanks, digits,
/// unusual keys.
fn soup() -> impl Strategy<Value = String> {
    let piece = prop::sample::select(vec![
        "{",
        "}",
        "[",
        "]",
        ",",
        ":",
        "\"",
        "'",
        "\\",
        "\\n",
        "\\u0041",
        " ",
        "\n",
        "\0",
        "/*",
        "*/",
        "\"code\"",
        "\"opaque\":",
        "\"flag\"",
        "\"version\":1",
        "\"language\":\"JAVA\"",
        "\"remark\":null",
        "\"extFields\":{",
        "\"extFields\"",
        "\"serializeTypeCurrentRPC\":",
        "\"topic\":\"T\"",
        "@type",
        "code",
        "0",
        "1",
        "-",
        "007",
        "2147483648",
        "1.50",
        "e5",
        "12L",
        "true",
        "false",
        "null",
        "é",
        "\u{feff}",
        "\u{1a}",
        "\"k\":",
    ]);
    prop::collection::vec(piece, 0..24).prop_map(|pieces| pieces.concat())
}

/// A field with a value that usually has the right type.
fn member(name: &'static str) -> BoxedStrategy<String> {
    let odd = prop::sample::select(vec![
        "null",
        "true",
        "-0",
        "00",
        "1.5",
        "1e3",
        "12L",
        "\"7\"",
        "\"a\\tb\"",
        "[]",
        "{}",
        "-",
        "2147483648",
    ])
    .prop_map(str::to_owned);
    let number = any::<i32>().prop_map(|number| number.to_string());
    let text = "\"[a-zA-Z0-9é:. ]{0,12}\"";
    let value = match name {
        "code" | "opaque" | "flag" | "version" => prop_oneof![19 => number, 1 => odd].boxed(),
        "extFields" => {
            let long = any::<i64>().prop_map(|number| number.to_string());
            let word = prop::sample::select(vec!["null", "true", "false"]).prop_map(str::to_owned);
            let value = prop_oneof![20 => text, 9 => number, 9 => long, 9 => word, 1 => odd];
            let entry = ("[a-c$é]{0,3}", value).prop_map(|(key, text)| format!("\"{key}\":{text}"));
            prop::collection::vec(entry, 0..6)
                .prop_map(|entries| format!("{{{}}}", entries.join(",")))
                .boxed()
        }
        _ => prop_oneof![19 => text, 1 => odd].boxed(),
    };
    value
        .prop_map(move |value| format!("\"{name}\":{value}"))
        .boxed()
}

fn header_text() -> impl Strategy<Value = String> {
    let names = vec![
        "code",
        "opaque",
        "flag",
        "version",
        "extFields",
        "language",
        "remark",
        "serializeTypeCurrentRPC",
    ];
    let usual = prop::sample::subsequence(names, 0..=8).prop_shuffle();
    let odd = prop::sample::select(vec!["CODE", "unknown", "code", "extFields"]);
    let odd = prop::option::weighted(0.1, odd);
    let members = (usual, odd)
        .prop_flat_map(|(usual, odd)| usual.into_iter().chain(odd).map(member).collect::<Vec<_>>());
    let blank = prop::sample::select(vec!["", "", "", " ", "\n"]);
    (members, blank.clone(), blank).prop_map(|(members, comma, tail)| {
        format!("{{{}}}{tail}", members.join(&format!(",{comma}")))
    })
}

fn scan(text: &str) -> Option<Header<'_>> {
    let mut header = Header::empty(SerializeType::Json);
    json::scan(text, &LIMITS, &mut header).map(|()| header)
}

/// Compares both JSON parsers. The last test makes sure that the fast one accepts enough for this
/// to be meaningful.
fn check_laws(text: &str) {
    laws(&[&[0], text.as_bytes()].concat());
}

/// Ext fields as a test writes them.
fn ext_pairs() -> impl Strategy<Value = Vec<(String, String)>> {
    prop::collection::vec(("[a-zA-Z_]{1,12}", any::<String>()), 0..12)
}

fn borrowed(pairs: &[(String, String)]) -> Vec<(&str, &str)> {
    pairs
        .iter()
        .map(|(key, value)| (&**key, &**value))
        .collect()
}

proptest! {
    #![proptest_config(seeded(256))]

    #[test]
    fn the_scan_agrees_with_the_lenient_reader(text in header_text()) {
        check_laws(&text);
    }

    #[test]
    fn the_scan_agrees_on_rubbish(text in soup()) {
        check_laws(&text);
        check_laws(&format!("{{{text}}}"));
    }

    #[test]
    fn the_scan_accepts_what_java_writes(
        numbers in any::<[i32; 4]>(),
        remark in prop::option::of("[a-zé /:]{0,20}"),
        ext in prop::option::of(prop::collection::vec(("[a-zA-Z]{1,9}", "[^\"\\\\\\x00-\\x1f\\x7f-\\x9f\u{2028}\u{2029}]{0,9}"), 0..9)),
    ) {
        let [code, version, opaque, flag] = numbers;
        let ext = ext.as_deref().map(borrowed);
        let fields =
            HeaderFields { code, version, opaque, flag, remark: remark.as_deref(), ext: ext.as_deref() };
        let mut out = Vec::new();
        json::write(&mut out, &fields);
        let text = str::from_utf8(&out).unwrap();
        prop_assert!(scan(text).is_some());
        check_laws(text);
    }

    #[test]
    fn headers_read_back(code: i32, version: i32, opaque: i32, ext in ext_pairs()) {
        let request = Request { version, opaque, ext, ..Request::new(code) };
        let header = &request.json_frame()[8..];
        let read = json(header).unwrap();
        prop_assert_eq!([read.code, read.version, read.opaque], [code, version, opaque]);
        prop_assert_eq!(pairs(&read), borrowed(&request.ext));
        check_laws(str::from_utf8(header).unwrap());
    }

    #[test]
    fn arbitrary_bytes_keep_the_laws(bytes in prop::collection::vec(any::<u8>(), 0..200)) {
        laws(&bytes);
        // A binary header that is valid up to the length of its ext fields.
        laws(&[&[1][..], &[0; 17], &bytes].concat());
    }
}

/// If the fast parser refused everything, the comparison above would prove nothing.
#[test]
fn the_generated_headers_reach_the_scan() {
    use proptest::strategy::ValueTree;
    use proptest::test_runner::TestRunner;
    let mut runner = TestRunner::deterministic();
    let texts = (0..300).map(|_| header_text().new_tree(&mut runner).unwrap().current());
    let taken = texts.filter(|text| scan(text).is_some()).count();
    assert!((150..300).contains(&taken), "{taken} of 300");
}
