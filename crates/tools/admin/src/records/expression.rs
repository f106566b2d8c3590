//! Selects records with an expression in CEL, the Common Expression Language: `value.after.total > 100.0`.
//!
//! The console evaluates a user's expression inside a node, so its work and memory must be bounded. CEL has no
//! recursion, but its loops can double a value again and again. Here a loop runs only over a field or a list of
//! constants, so a loop variable is never larger than a part of the record. Each use of a field and each loop iteration
//! is charged to a per-record budget, by the size of the data that it may copy.

use std::str::FromStr;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use anyhow::{Result, bail, ensure};
use cel::common::ast::{EntryExpr, Expr, LiteralValue, operators};
use cel::common::types::{
    CelBool, CelDouble, CelInt, CelList, CelMap, CelMapKey, CelNull, CelString, CelUInt,
};
use cel::common::value::{CowVal, Val};
use cel::context::VariableResolver;
use cel::parser::PrattParser;
use cel::{Context, Env, ExecutionError, IdedExpr, Interrupt, Value};
use chronik_records::batch::Record;
use chronik_registry::framing::Part;
use chronik_schema::Json;
use chronik_schema::json::Members;

use super::patterns::{MATCHES, Patterns};
use super::times;
use crate::text::time;

const TEXT_BYTES_MAX: usize = 1000;
/// The deepest nesting of an expression. It bounds the stack of the parser and of the interpreter.
const DEPTH_MAX: u16 = 32;
/// The budget for one record. Each JSON value costs one step, and text costs one more for every [`STEP_BYTES`].
const STEPS_MAX: usize = 1_000_000;
const STEP_BYTES: usize = 32;
/// The interpreter's error message is truncated to this many characters, because it may quote a whole value.
const FAILURE_CHARS: usize = 200;
const VARIABLES: [&str; 6] = ["key", "value", "headers", "partition", "offset", "timestamp"];
/// The allowed functions. Each takes time in proportion to the size of its arguments.
const FUNCTIONS: [&str; 21] = [
    "contains",
    "startsWith",
    "endsWith",
    MATCHES,
    "size",
    "int",
    "uint",
    "double",
    "string",
    "timestamp",
    "duration",
    "getFullYear",
    "getMonth",
    "getDate",
    "getDayOfMonth",
    "getDayOfWeek",
    "getDayOfYear",
    "getHours",
    "getMinutes",
    "getSeconds",
    "getMilliseconds",
];

/// A parsed expression. It remembers the first errors from its evaluations.
#[derive(Clone)]
pub struct Expression {
    tree: IdedExpr,
    env: Arc<Env>,
    uses: Uses,
    text_bytes: usize,
    missing_field: OnceLock<String>,
    other_failure: OnceLock<String>,
}

/// The names and patterns in an expression.
#[derive(Clone, Default)]
struct Uses {
    variables: Vec<&'static str>,
    /// How often a variable of a loop occurs.
    loop_variables: usize,
    patterns: Patterns,
}

/// The variables of one record, and the work that was spent on them.
struct Evaluation<'a> {
    expression: &'a Expression,
    variables: Vec<(&'static str, Json)>,
    spent: AtomicUsize,
    /// The size, in steps, of the largest value that a loop variable may have.
    item_max: AtomicUsize,
}

/// Returns the value that an expression sees for a key or value without a schema: a JSON object or array if the bytes
/// parse as one, or else a string.
pub fn without_schema(bytes: Option<&[u8]>) -> Json {
    let Some(text) = bytes.map(String::from_utf8_lossy) else { return Json::Null };
    let document = text.trim_start().starts_with(['{', '[']).then(|| Json::parse(&text).ok());
    document.flatten().unwrap_or_else(|| text.into_owned().into())
}

impl FromStr for Expression {
    type Err = anyhow::Error;

    fn from_str(text: &str) -> Result<Expression> {
        ensure!(text.len() <= TEXT_BYTES_MAX, "an expression may have at most {TEXT_BYTES_MAX} bytes");
        let mut tree = match PrattParser::new().max_recursion_depth(DEPTH_MAX).parse(text) {
            Ok(tree) => tree,
            Err(failed) => match failed.errors.first() {
                Some(first) => bail!("column {}: {}", first.pos.1, first.msg),
                None => bail!("it is not an expression of CEL"),
            },
        };
        let mut uses = Uses::default();
        uses.check(&tree, &[], 0)?;
        times::rewrite(&mut tree)?;
        Ok(Expression {
            tree,
            env: Arc::new(Env::stdlib()),
            uses,
            text_bytes: text.len(),
            missing_field: OnceLock::new(),
            other_failure: OnceLock::new(),
        })
    }
}

impl Expression {
    /// Returns whether the expression is true for a record. An evaluation error, such as a missing field, counts as
    /// false. `data` returns the decoded key or value, and is called only if the expression uses it.
    ///
    /// # Errors
    /// The expression takes too much work for this record.
    pub fn matches(&self, partition: i32, record: &Record<'_>, data: &dyn Fn(Part) -> Json) -> Result<bool> {
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).into_owned();
        let variable = |name: &str| match name {
            "key" => data(Part::Key),
            "value" => data(Part::Value),
            "headers" => {
                let headers = record.headers.iter().map(|one| (text(one.key), one.value.map(text).into()));
                headers.collect::<Members>().into()
            }
            "partition" => partition.into(),
            "offset" => record.offset.0.into(),
            _ => time::format(record.timestamp).into(),
        };
        let Some(is_true) = self.evaluate(&variable) else {
            bail!(
                "the expression takes too much work for the record at offset {} of partition {partition}: name \
                 single fields, keep patterns simple, and do not nest loops over long lists",
                record.offset
            );
        };
        Ok(is_true)
    }

    /// Returns why an evaluation has failed, if any has. This helps the user when no record matches.
    pub fn failure(&self) -> Option<String> {
        let reason = self.missing_field.get().or(self.other_failure.get())?;
        Some(format!("the expression fails for some or all records: {reason}"))
    }

    /// Evaluates the expression with the values that `variable` returns. Returns `None` if that exceeds the budget.
    fn evaluate(&self, variable: &dyn Fn(&str) -> Json) -> Option<bool> {
        let evaluation = Evaluation {
            expression: self,
            variables: self.uses.variables.iter().map(|name| (*name, variable(name))).collect(),
            spent: AtomicUsize::new(0),
            // A loop variable may also hold a constant of the expression.
            item_max: AtomicUsize::new(self.text_bytes / STEP_BYTES),
        };
        let mut context = Context::with_env(Arc::clone(&self.env));
        context.set_variable_resolver(&evaluation);
        context.set_interrupt(&evaluation);
        self.uses.patterns.define(&mut context);
        times::define(&mut context);
        match context.resolve(&self.tree) {
            _ if !evaluation.spend(0) || self.uses.patterns.are_exhausted() => return None,
            Ok(Value::Bool(is_true)) => return Some(is_true),
            Ok(_) => self.other_failure.get_or_init(|| "its result is neither true nor false".to_owned()),
            Err(ExecutionError::NoSuchKey(name)) => {
                self.missing_field.get_or_init(|| format!("there is no field {name:.FAILURE_CHARS$}"))
            }
            Err(error) => {
                self.other_failure.get_or_init(|| error.to_string().chars().take(FAILURE_CHARS).collect())
            }
        };
        Some(false)
    }
}

impl Uses {
    /// Collects the names in `tree`, and rejects unknown names and constructs whose cost is unbounded. `bound` has the
    /// variables of the enclosing loops.
    fn check(&mut self, tree: &IdedExpr, bound: &[&str], depth: u16) -> Result<()> {
        ensure!(depth <= DEPTH_MAX, "the expression is nested more than {DEPTH_MAX} levels deep");
        let mut check_all = |trees: &[&IdedExpr], bound: &[&str]| {
            trees.iter().try_for_each(|tree| self.check(tree, bound, depth + 1))
        };
        match &tree.expr {
            Expr::Literal(_) => Ok(()),
            Expr::Ident(name) => self.add(name, bound),
            Expr::Select(select) => check_all(&[&select.operand], bound),
            Expr::List(list) => check_all(&Vec::from_iter(&list.elements), bound),
            Expr::Map(map) => map.entries.iter().try_for_each(|entry| match &entry.expr {
                EntryExpr::MapEntry(entry) => check_all(&[&entry.key, &entry.value], bound),
                EntryExpr::StructField(_) => bail!("a map has no fields"),
            }),
            Expr::Call(call) => {
                let name = call.func_name.as_str();
                let is_operator = !name.starts_with(|first: char| first.is_ascii_alphabetic());
                ensure!(
                    is_operator || FUNCTIONS.contains(&name),
                    "there is no function {name}; there are {}, has, exists, exists_one, all, filter and map",
                    FUNCTIONS.join(", ")
                );
                check_all(&call.target.as_deref().into_iter().chain(&call.args).collect::<Vec<_>>(), bound)?;
                match (name, call.args.last().map(|last| &last.expr)) {
                    (MATCHES, _) if usize::from(call.target.is_some()) + call.args.len() != 2 => {
                        bail!("matches takes one text and one pattern")
                    }
                    (MATCHES, Some(Expr::Literal(LiteralValue::String(text)))) => {
                        self.patterns.add(text.inner())
                    }
                    (MATCHES, _) => bail!("matches takes a pattern in quotes, not a computed value"),
                    _ => Ok(()),
                }
            }
            Expr::Comprehension(each) => {
                ensure!(
                    is_field(&each.iter_range) || is_constant_list(&each.iter_range),
                    "exists, all, filter and map take a field or a list of constants, not a computed value"
                );
                check_all(&[&each.iter_range], bound)?;
                let bound = [bound, &[&each.iter_var, &each.accu_var]].concat();
                check_all(&[&each.loop_cond, &each.loop_step, &each.result], &bound)
            }
            Expr::Struct(_) | Expr::Unspecified => bail!("an expression cannot create messages"),
        }
    }

    fn add(&mut self, name: &str, bound: &[&str]) -> Result<()> {
        if bound.contains(&name) {
            self.loop_variables += 1;
            return Ok(());
        }
        let Some(known) = VARIABLES.into_iter().find(|known| *known == name) else {
            bail!(
                "there is no variable {name}; there are {}. Write a field as value.{name}, and a text in quotes",
                VARIABLES.join(", ")
            );
        };
        if !self.variables.contains(&known) {
            self.variables.push(known);
        }
        Ok(())
    }
}

fn is_field(tree: &IdedExpr) -> bool {
    match &tree.expr {
        Expr::Ident(_) => true,
        Expr::Select(select) => is_field(&select.operand),
        Expr::Call(call) => call.func_name == operators::INDEX && call.args.first().is_some_and(is_field),
        _ => false,
    }
}

fn is_constant_list(tree: &IdedExpr) -> bool {
    matches!(&tree.expr, Expr::List(list) if list.elements.iter().all(|item| matches!(item.expr, Expr::Literal(_))))
}

impl Evaluation<'_> {
    /// Charges `steps`, and returns whether the budget covers them.
    fn spend(&self, steps: usize) -> bool {
        self.spent.fetch_add(steps, Ordering::Relaxed) + steps <= STEPS_MAX
    }

    /// Returns the size of a value in steps.
    fn measure(&self, json: &Json) -> usize {
        let item = |steps: usize| {
            self.item_max.fetch_max(steps, Ordering::Relaxed);
            steps
        };
        1 + match json {
            Json::String(text) | Json::Number(text) => text.len() / STEP_BYTES,
            Json::Array(items) => items.iter().map(|one| item(self.measure(one))).sum(),
            // A loop over a map iterates over its keys, so only the keys count as loop items.
            Json::Object(members) => members
                .iter()
                .map(|(name, value)| item(1 + name.len() / STEP_BYTES) + self.measure(value))
                .sum(),
            Json::Null | Json::Bool(_) => 0,
        }
    }
}

/// The interpreter asks for `value.after.total` before it asks for `value`, so only the fields in use are converted.
impl VariableResolver for Evaluation<'_> {
    fn resolve<'b>(&'b self, path: &str) -> Option<CowVal<'b, 'b>> {
        let mut names = path.split('.');
        let first = names.next()?;
        let (_, variable) = self.variables.iter().find(|(name, _)| *name == first)?;
        let field = names.try_fold(variable, Json::get)?;
        (self.spend(0) && self.spend(self.measure(field))).then(|| CowVal::Owned(convert(field)))
    }
}

/// The interpreter calls this before each loop iteration, which is charged to the budget here.
impl Interrupt for Evaluation<'_> {
    fn is_interrupted(&self) -> bool {
        let copied = self.expression.uses.loop_variables * self.item_max.load(Ordering::Relaxed);
        !self.spend(self.expression.text_bytes / 2 + copied)
    }
}

fn convert(json: &Json) -> Box<dyn Val + '_> {
    match json {
        Json::Null => Box::new(CelNull),
        Json::Bool(value) => Box::new(CelBool::from(*value)),
        Json::Number(text) => match (json.as_i64(), text.parse::<u64>()) {
            (Some(whole), _) => Box::new(CelInt::from(whole)),
            (None, Ok(large)) => Box::new(CelUInt::from(large)),
            (None, Err(_)) => Box::new(CelDouble::from(json.as_f64().unwrap_or(f64::NAN))),
        },
        Json::String(text) => Box::new(CelString::from(text.as_str())),
        Json::Array(items) => Box::new(CelList::from(items.iter().map(convert).collect::<Vec<_>>())),
        #[expect(clippy::disallowed_types, reason = "the interpreter's own type; CEL's maps have no order")]
        Json::Object(members) => {
            let entries =
                members.iter().map(|(name, value)| (CelMapKey::from(name.as_str()), convert(value)));
            Box::new(CelMap::from(entries.collect::<std::collections::HashMap<_, _>>()))
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ORDER: &str = r#"{"id":7,"total":120.50,"due":"2027-01-07","note":null,"a-b":1,
        "lines":[{"article":"A-1","count":2},{"article":"B-2","count":5}]}"#;

    fn evaluate(text: &str, value: &str) -> (Option<bool>, Option<String>) {
        let expression: Expression = text.parse().unwrap();
        (expression.evaluate(&|_| without_schema(Some(value.as_bytes()))), expression.failure())
    }

    fn refusal(text: &str) -> String {
        text.parse::<Expression>().err().unwrap().to_string()
    }

    #[test]
    fn fields_compare_as_they_are_shown() {
        for text in [
            "value.id == 7 && value.total > 100 && value.total == 120.5 && value.id < 7.5",
            "value.due >= '2027-01-01' && value.due.startsWith('2027') && value.note == null",
            "value.lines.exists(line, line.count > 4 && line.article in ['B-2']) && size(value.lines) == 2",
            "value['a-b'] == 1 && !has(value.other) && (value.other == 1 || value.lines[0].count == 2)",
            "value.lines.filter(line, line.count > 4).size() == 1",
        ] {
            assert_eq!(evaluate(text, ORDER), (Some(true), None), "{text}");
        }
        assert_eq!(evaluate("value.total > 200", ORDER), (Some(false), None));
        assert_eq!(evaluate("value == '12' && int(value) == 12", "12"), (Some(true), None));
    }

    #[test]
    fn a_record_that_fails_does_not_match_and_the_reason_is_kept() {
        for (text, reason) in
            [("value.totl > 1", "no field totl"), ("value.id", "neither true"), ("value.due > 1", "overload")]
        {
            let (is_true, failure) = evaluate(text, ORDER);
            assert_eq!(is_true, Some(false));
            assert!(failure.as_ref().unwrap().contains(reason), "{failure:?}");
        }
    }

    #[test]
    fn mistakes_are_found_before_a_record_is_read() {
        assert!(refusal("value.id = 7").starts_with("column 10"), "{}", refusal("value.id = 7"));
        assert!(refusal("total > 1").contains("value.total"));
        assert!(refusal("value.split('a')").contains("no function split"));
        assert!(refusal("value.matches('(')").contains("syntax of RE2"));
        assert!(refusal("value.matches(key, 'a')").contains("one text and one pattern"));
    }

    #[test]
    fn times_can_be_compared_and_taken_apart() {
        for text in [
            "timestamp(timestamp) == timestamp('2027-01-07T13:30:00+01:00')",
            "timestamp(value) - timestamp('2027-01-07T11:00:00Z') == duration('1h30m')",
            "timestamp(value).getHours('Asia/Tokyo') == 21 && timestamp(value).getDayOfWeek() == 4",
            "timestamp(0).getFullYear() == 1970 && timestamp >= '2027-01-07'",
        ] {
            assert_eq!(evaluate(text, "2027-01-07T12:30:00.000Z"), (Some(true), None), "{text}");
        }
    }

    #[test]
    fn times_are_compared_as_instants() {
        for text in [
            "timestamp == '2027-01-07T13:30:00+01:00' && timestamp == '2027-01-07 12:30'",
            "timestamp > '2027-01-07T14:00:00+02:00' && timestamp >= '2027-01-07T12:30:00Z'",
            "value < '2027-01-07T12:30:00.000001Z' && value > '2027' && timestamp > '@0'",
        ] {
            assert_eq!(evaluate(text, "2027-01-07T12:30:00.000Z"), (Some(true), None), "{text}");
        }
        let times = r#"{"a":"2027-01-07T13:00:00+02:00","b":"2027-01-07T12:00:00Z","c":null,"d":1,"e":2.5}"#;
        let text = "value.a < value.b && value.c != '2027-01-07' && value.d < value.e";
        assert_eq!(evaluate(text, times), (Some(true), None));
        assert!(refusal("timestamp > 'yesterday'").contains("write it as"));
    }

    #[test]
    fn unsigned_ids_are_exact() {
        let text = "value.id == 13835058055282163713u && value.id != 13835058055282163712u && value.id > 1";
        assert_eq!(evaluate(text, r#"{"id":13835058055282163713}"#), (Some(true), None));
    }

    #[test]
    fn a_pattern_matches_any_part_of_a_text() {
        for text in [
            r"value.matches(r'\bA-\d+\b') && matches(value, '(?i)^GRÜN') && value.matches('tea$')",
            "!value.matches('^A') && !value.matches('A$|coffee') && value.matches('')",
            "['a', 'b'].exists_one(one, one.matches('b'))",
        ] {
            assert_eq!(evaluate(text, "grün\nA-12 tea"), (Some(true), None), "{text}");
        }
    }

    #[test]
    fn patterns_are_bounded() {
        assert!(refusal("value.matches(key)").contains("not a computed value"));
        assert!(refusal(r"value.matches(r'\pL{100}')").contains("too complex"));
        assert!(
            refusal(&[1, 2, 3, 4, 5].map(|one| format!("key.matches('{one}')")).join("||"))
                .contains("at most 4")
        );
        let varied = (0..10_000).map(|number| format!("{number:b}")).collect::<Vec<_>>().concat();
        assert_eq!(evaluate("value.matches('1[01]{30}x') || true", &varied).0, None);
    }

    #[test]
    fn work_and_memory_are_bounded() {
        for doubling in ["[value].map(a, a + a) == []", "value.map(a, a + a).map(a, a + a) == []"] {
            assert!(refusal(doubling).contains("not a computed value"));
        }
        for deep in
            ["(".repeat(900), "[".repeat(900), "1+".repeat(490) + "1", format!("key{}", ".a".repeat(490))]
        {
            refusal(&deep);
        }
        assert_eq!(evaluate(&("1+".repeat(30) + "1 == 31"), ""), (Some(true), None));
        let list = format!("[{}0]", "0,".repeat(2000));
        assert_eq!(evaluate("value.all(a, a == 0)", &list).0, Some(true));
        assert_eq!(evaluate("value.all(a, value.all(b, a == b)) || true", &list).0, None);
        let long = format!("[\"{}\"]", "x".repeat(1 << 20));
        let digits = "[0,1,2,3,4,5,6,7,8,9]";
        let copies = format!("value.all(a, {digits}.map(b, {digits}.map(c, a + a)) != [])");
        assert_eq!(evaluate(&copies, &long).0, None);
    }
}
