//! Each kind of text file, saved in each way that editors and shells save it.

use std::fs;
use std::process::Output;

use crate::node::wait_until;
use crate::security::{FIXTURES, Secured, text};

/// Returns the ways to save `clean`, each with its name.
fn ways(clean: &str) -> [(&'static str, Vec<u8>); 7] {
    let marked = format!("\u{feff}{clean}");
    [
        ("clean", clean.into()),
        ("marked", marked.as_str().into()),
        ("crlf", clean.replace('\n', "\r\n").into()),
        ("empty-lines", format!("\n{clean}\n\n").into()),
        ("utf-16le", marked.encode_utf16().flat_map(u16::to_le_bytes).collect()),
        ("utf-16be", marked.encode_utf16().flat_map(u16::to_be_bytes).collect()),
        ("utf-16-unmarked", clean.encode_utf16().flat_map(u16::to_le_bytes).collect()),
    ]
}

/// Runs a command with the file at a path. The second argument names the way in which the file was saved.
type Use<'a> = &'a dyn Fn(&str, &str) -> Output;

#[test]
fn a_file_gives_the_clean_result_or_an_error_that_names_its_encoding() {
    let secured = Secured::start(&[]);
    let list = ["topic", "list"];
    let bob = fs::read_to_string(secured.login("PLAIN", "bob", "bobs")).unwrap();
    let authority = format!("{FIXTURES}/ca.pem");

    let password = |path: &str, user: &str| {
        let add = ["user", "add", user, "--mechanism", "SCRAM-SHA-256", "--password-file", path];
        let added = secured.node.try_run(&add, "");
        if !added.status.success() {
            return added;
        }
        let login = secured.login("SCRAM-SHA-256", user, "tea");
        wait_until(user, || secured.run("LOGIN", &login, &list, "").status.success());
        secured.run("LOGIN", &login, &list, "")
    };
    let yaml = |path: &str, _: &str| secured.node.try_run(&["apply", "--dry-run", path], "");
    let client = |path: &str, _: &str| secured.run("LOGIN", path.as_ref(), &list, "");
    let pem = |path: &str, _: &str| {
        let properties = secured.dir.path().join("trusting");
        fs::write(&properties, bob.replace(&authority, path)).unwrap();
        secured.run("LOGIN", &properties, &list, "")
    };
    // The last column starts the names of the ways that are refused.
    let kinds: [(&str, String, Use<'_>, &str); 4] = [
        ("password", "tea\n".to_owned(), &password, "utf-16-unmarked"),
        ("yaml", "topics:\n  - name: orders\nqueues: []\n".to_owned(), &yaml, "utf-16-unmarked"),
        ("client", bob.clone(), &client, "utf-16"),
        ("pem", fs::read_to_string(&authority).unwrap(), &pem, "utf-16"),
    ];
    for (kind, clean, run, refused) in kinds {
        let mut expected = None;
        for (way, bytes) in ways(&clean) {
            let path = secured.dir.path().join(format!("{kind}.{way}"));
            fs::write(&path, bytes).unwrap();
            let path = path.to_str().unwrap();
            let output = run(path, way);
            if way.starts_with(refused) {
                let error = String::from_utf8_lossy(&output.stderr);
                assert!(
                    !output.status.success() && error.contains("UTF-16") && error.contains(path),
                    "{path}: {error}"
                );
            } else {
                let printed = text(&output);
                assert_eq!(expected.get_or_insert_with(|| printed.clone()).as_str(), printed, "{path}");
            }
        }
    }
}
