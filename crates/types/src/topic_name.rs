//! Topic name validation (`org.apache.kafka.common.internals.Topic`).

/// The longest name of a topic, in bytes: with a partition's suffix it must fit a file name.
const LENGTH_MAX: usize = 249;

/// Validates a topic name.
///
/// # Errors
/// Kafka's error message for the invalid name.
pub fn check_topic_name(name: &str) -> Result<(), String> {
    let wrong = if name.is_empty() {
        "the empty string is not allowed".to_owned()
    } else if name == "." {
        "'.' is not allowed".to_owned()
    } else if name == ".." {
        "'..' is not allowed".to_owned()
    } else if name.chars().map(char::len_utf16).sum::<usize>() > LENGTH_MAX {
        format!("the length of '{name}' is longer than the max allowed length {LENGTH_MAX}")
    } else if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')) {
        format!("'{name}' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'")
    } else {
        return Ok(());
    };
    Err(format!("Topic name is invalid: {wrong}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_judged_in_kafkas_words() {
        for name in ["orders", "a.b_c-D9", &"x".repeat(249)] {
            assert_eq!(check_topic_name(name), Ok(()));
        }
        let wrong = |name: &str| check_topic_name(name).expect_err("the name is illegal");
        assert_eq!(wrong(""), "Topic name is invalid: the empty string is not allowed");
        assert_eq!(wrong("."), "Topic name is invalid: '.' is not allowed");
        assert_eq!(wrong(".."), "Topic name is invalid: '..' is not allowed");
        assert!(wrong(&"x".repeat(250)).ends_with("' is longer than the max allowed length 249"));
        assert_eq!(
            wrong("foo/x"),
            "Topic name is invalid: 'foo/x' contains one or more characters other than ASCII alphanumerics, '.', '_' and '-'"
        );
        assert!(check_topic_name("caf\u{e9}").is_err());
    }
}
