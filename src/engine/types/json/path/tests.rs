use serde_json::{Value, json};
use serde_json_path::JsonPath;

use super::Path;
use super::regex::{Patterns, Usage};
use crate::base::random::Random;
use crate::engine::base::error::CommandError;
use crate::engine::base::work::TOO_MUCH_WORK;
use crate::engine::types::json::dialect::Dialect;
use crate::engine::types::json::meter::Meter;
use crate::engine::types::json::parse::parse;
use crate::engine::types::json::print::printed;

/// Each line has a rule and its alternatives, separated by `;`. They refer to rules as `«rule»`.
///
/// It avoids what the oracle gets wrong: whitespace before `..`, escapes in lower case,
/// negative indexes in comparisons, and `<=`, `>` or `>=` between values that have no order.
const GRAMMAR: &str = r#"
path $«segment»;$«segment»«segment»;$.*«segment»;$[?«test»];$«_»«bracket»«_».*«segment»
segment .«name»;.*;[*];..«name»;..*;«bracket»;«bracket»;«bracket»;..«bracket»
bracket [«selector»];[«_»«selector»«_»];[«selector»«_»,«_»«selector»];[«index»,«index»]
selector «string»;«index»;*;«bound»:«bound»;«bound»«_»:«bound»:«_»«bound»;?«_»«test»;?«test»
name a;a;a;b;b;é
string 'a';"b";' a';"\u00E9";'\uD83D\uDE00\n';'10';"\"";''
index 0;0;1;2;-1;-2;-4;7
bound ;«index»
test «basic»;«basic»;«basic»;«basic»«_»&&«basic»;«basic»||«_»«basic»;!«_»(«test»);(«test»)
basic «query»;!«query»;«single»«_»«operator»«scalar»;«operand»«strict»«_»«operand»;«other»
other @>=«index»;@>'a';match(«operand»,«_»«pattern»);search(«_»@,«pattern»);!match(@,«pattern»)
pattern 'a';'.';'a.*';'\\p{Ll}+';'[^a]{2,3}';'( |é)a?';'('
query «single»;@«segment»;@«segment»;$«segment»
single @;@;@.«name»;@[1];@[«string»].a;$.a;$[0]
operand «single»;«single»;«scalar»;length(«single»);count(«query»«_»);value(«query»)
operator «strict»;«strict»;<=
strict ==;!=;<
scalar 0;1;2;-3;1.5;25e-1;true;false;null;"a";"ab";" a";"é"
_ ;;;;;;; ;«newline»
document [«items»,«items»];{«members»,«members»}
value «scalar»;«scalar»;«scalar»;«scalar»;[];{};[«items»];{«members»};{«members»}
items «value»;«value»,«value»;«value»,«value»,«value»
members «key»:«value»;"a":«value»,«key»:«value»;«key»:«value»,"b":«value»,«key»:«value»
key "a";"b";"é";" a";"10";"9";"😀\n";"\""
regex «atom»«times»;«atom»«times»«regex»;«look»«regex»;«atom»«look»;«atom»|«regex»
atom a;b;.;[ab];[^a];\w;\s;(«regex»);(?i:A);()
times ;;;*;+;?;{2};{0,2};{2,};*?
look ^;$;\b;\B;(?m:^);(?m:$);(?mR:^);(?mR:$);\<;\>;\b{start-half};(?-u:\b)
text ;a«text»;a«text»;b«text»; «text»;«newline»«text»
"#;

/// A random text for a rule of the [`GRAMMAR`].
pub(in crate::engine::types::json) fn generate(random: &mut Random, rule: &str) -> String {
    if rule == "newline" {
        return ["\n", "\r"][random.below(2)].to_owned();
    }
    let line = GRAMMAR.lines().find_map(|it| it.strip_prefix(rule)?.strip_prefix(' '));
    let choices: Vec<_> = line.unwrap().split(';').collect();
    let parts = choices[random.below(choices.len())].split(['«', '»']).enumerate();
    parts.map(|(at, it)| if at % 2 == 0 { it.to_owned() } else { generate(random, it) }).collect()
}

fn select(document: &Value, path: &str) -> Result<Value, CommandError> {
    let root = parse(&document.to_string(), None, false, &|_| true)?.node;
    let meter = Meter::new(1_000_000, 16 << 20);
    let values = Path::parse(path, Dialect::Standard, &meter)?.values(root.borrow(), &meter)?;
    let text = printed(|out| out.array(values, |out, it| out.value(it)));
    Ok(serde_json::from_slice(&text).unwrap())
}

fn oracle(document: &Value, path: &str) -> Value {
    json!(JsonPath::parse(path).expect(path).query(document).all())
}

#[test]
fn random_paths_select_what_another_implementation_does() {
    let (mut random, mut hits) = (Random::new(1), 0);
    for _ in 0..3000 {
        let document = serde_json::from_str(&generate(&mut random, "document")).unwrap();
        let path = generate(&mut random, "path");
        let expected = oracle(&document, &path);
        hits += usize::from(expected != json!([]));
        assert_eq!(select(&document, &path), Ok(expected), "{path} in {document}");
    }
    assert!(hits > 1000, "{hits}");
}

#[test]
fn the_cases_that_the_oracle_gets_wrong_follow_the_rfc() {
    let document = json!([false, true, [1, 2], {"😀": 3}]);
    for (path, expected) in [
        (r"$ ..['\ud83d\ude00']", json!([3])),
        ("$[?@[-1]==2]", json!([[1, 2]])),
        ("$[?@>=true]", json!([true])),
        ("$[?@>false]", json!([])),
        ("$[2][?@.a<=@.b]", json!([1, 2])),
    ] {
        assert_eq!(select(&document, path), Ok(expected), "{path}");
    }
}

#[test]
fn backward_slices_cross_blocks() {
    let document = json!(Vec::from_iter(0..3000));
    for path in ["$[::-1]", "$[2900:3:-7]", "$[-2:-9999:-256]", "$[9999:2743:-1]", "$[3:9:-1]"] {
        assert_eq!(select(&document, path), Ok(oracle(&document, path)), "{path}");
    }
}

#[test]
fn invalid_escapes_and_calls_are_refused() {
    let names = [r"'\ud83d'", r"'\ude00'", r"'\u+123'", r"'\u00éé'", r"'\é'", r"'\"];
    let calls = ["?length(@)", "?length(@.*)>1", "?count(1)>1", "?match(@)", "?f(@)", "?@>1e"];
    for selector in [names, calls].concat() {
        let error = select(&json!([1]), &format!("$[{selector}]")).unwrap_err();
        assert!(error.to_string().starts_with("ERR invalid JSON path"), "{selector}");
    }
    let error = select(&json!([1]), &format!("$[?{}", "length(".repeat(4000))).unwrap_err();
    assert!(error.to_string().contains("nests more than 16"));
    assert_eq!(select(&json!([1]), &format!("$[?{}@]", "!".repeat(30_000))), Ok(json!([1])));
}

#[test]
fn random_patterns_match_ascii_as_the_library_does() {
    let (mut random, meter) = (Random::new(2), Meter::unlimited());
    for _ in 0..1000 {
        let (pattern, mut patterns) = (generate(&mut random, "regex"), Patterns::default());
        let oracle = regex_lite::Regex::new(&pattern).unwrap();
        for text in (0..6).map(|_| generate(&mut random, "text")) {
            let used = (pattern.as_bytes(), Usage::Operator);
            let found = patterns.is_match(used, text.as_bytes(), Dialect::Standard, &meter);
            assert_eq!(found, Ok(oracle.is_match(&text)), "{pattern} on {text:?}");
        }
    }
}

#[test]
fn patterns_know_unicode() {
    let document = json!(["École", "Москва", "٣", "\r", "&"]);
    for (test, expected) in [
        ("@=~'(?i)école|москва'", json!(["École", "Москва"])),
        (r"@=~'^\\w{5}$'", json!(["École"])),
        (r"@=~'\\bcole|\\d'", json!(["٣"])),
        ("match(@,'.')", json!(["٣", "&"])),
        ("match(@,'É|[a&&b]')", json!(["&"])),
    ] {
        assert_eq!(select(&document, &format!("$[?{test}]")), Ok(expected), "{test}");
    }
}

#[test]
fn the_work_and_memory_of_patterns_are_limited() {
    for (pattern, error) in [
        (format!("(?i){}", r"[\s\S]".repeat(100)), TOO_MUCH_WORK),
        ("(a?){2000}b".to_owned(), TOO_MUCH_WORK),
        (r"\w".repeat(500), CommandError::OverBudget),
        (r"\w{9000}".to_owned(), CommandError::OverBudget),
    ] {
        let path = format!("$[?search(@,{})]", json!(pattern));
        assert_eq!(select(&json!(["a".repeat(5000)]), &path), Err(error), "{pattern:.20}");
    }
}
