//! Topic name validation (`org.apache.kafka.common.internals.Topic`).

/// The longest name of a topic, in bytes: with a partition's suffix it must fit a file name.
const LENGTH_MAX: usize = 249;

/// Validates a topic name.
///
/// # Errors
/// What is wrong with the name.
pub fn check_topic_name(name: &str) -> Result<(), String> {
    if matches!(name, "" | "." | "..") {
        Err(format!("'{name}' cannot be the name of a topic"))
    } else if !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || matches!(byte, b'.' | b'_' | b'-')) {
        Err(format!("'{name}' cannot be the name of a topic: use only a-z, A-Z, 0-9, '.', '_' and '-'"))
    } else if name.len() > LENGTH_MAX {
        Err(format!("the name of a topic has at most {LENGTH_MAX} characters, not {}", name.len()))
    } else {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_says_what_is_wrong_with_the_name() {
        for name in ["orders", "a.b_c-D9", &"x".repeat(249)] {
            assert_eq!(check_topic_name(name), Ok(()));
        }
        let wrong = |name: &str| check_topic_name(name).expect_err("the name is illegal");
        for name in ["", ".", ".."] {
            assert_eq!(wrong(name), format!("'{name}' cannot be the name of a topic"));
        }
        assert!(wrong(&"x".repeat(250)).ends_with("at most 249 characters, not 250"));
        assert!(wrong("foo/x").contains("use only a-z"));
        assert!(check_topic_name("caf\u{e9}").is_err());
    }
}
