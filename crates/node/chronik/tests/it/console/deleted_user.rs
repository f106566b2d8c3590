//! Tests what a stranger learns of SCRAM users, and that the deletion of one ends her logins on every way in.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use chronik_security::sasl::{Client, JaasEntry, Mechanism};

use super::{Visitor, node_with_users};
use crate::node::{Node, chronik, data_dir, free_ports, wait_until};

const MECHANISM: &str = "SCRAM-SHA-256";

fn connect(address: &str) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(Duration::from_secs(30))).unwrap();
    stream
}

fn exchange(stream: &mut TcpStream, frame: &[u8]) -> Vec<u8> {
    stream.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat()).unwrap();
    let mut size = [0; 4];
    stream.read_exact(&mut size).unwrap();
    let mut answer = vec![0; u32::from_be_bytes(size) as usize];
    stream.read_exact(&mut answer).unwrap();
    answer
}

/// Sends a request of version 0.
fn request(stream: &mut TcpStream, api: u8, body: &[u8]) {
    exchange(stream, &[&[0, api, 0, 0, 0, 0, 0, 1, 0, 0], body].concat());
}

/// Begins a SCRAM login. Returns the server's first message too.
fn begin_login(node: &Node, user: &str) -> (TcpStream, Client, Vec<u8>) {
    let mut stream = connect(&node.listener("LOGIN"));
    request(&mut stream, 17, &[&[0, MECHANISM.len() as u8], MECHANISM.as_bytes()].concat());
    let entry = JaasEntry::of(&[("username", user), ("password", "hers")]);
    let client = Client::new(Mechanism::from_name(MECHANISM).unwrap(), &entry, None, 1).unwrap();
    let challenge = exchange(&mut stream, client.first());
    (stream, client, challenge)
}

fn log_in(node: &Node, user: &str) -> TcpStream {
    let (mut stream, mut client, challenge) = begin_login(node, user);
    exchange(&mut stream, &client.step(&challenge).unwrap().unwrap());
    stream
}

fn add_user(node: &Node, user: &str, more: &[&str]) {
    node.run(&[&["user", "add", user, "--replace", "--password-file", "-"], more].concat(), "hers\n");
}

#[test]
fn a_deletion_ends_the_users_logins_and_a_new_password_does_not() {
    let (_dir, data) = data_dir();
    let registry = format!("127.0.0.1:{}", free_ports(1)[0]);
    let node = node_with_users(
        &data,
        &[&format!("chronik.registry.listener={registry}"), "chronik.registry.security.listener=LOGIN"],
    );
    add_user(&node, "carol", &[]);
    add_user(&node, "dave", &[]);
    let [mut carol, mut dave] = ["carol", "dave"].map(|user| log_in(&node, user));
    let mut http = connect(&registry);
    write!(http, "GET /openapi.json HTTP/1.1\r\nHost: x\r\nAuthorization: Basic Y2Fyb2w6aGVycw==\r\n\r\n")
        .unwrap();
    let mut status = [0; 12];
    http.read_exact(&mut status).unwrap();
    assert_eq!(&status, b"HTTP/1.1 200");
    let mut visitor = Visitor::of(&node);
    visitor.send("/login", "user=carol&password=hers&next=/topics");

    add_user(&node, "carol", &[]);
    request(&mut carol, 18, &[]);
    visitor.see("/topics");

    node.run(&["user", "delete", "carol"], "");
    add_user(&node, "carol", &[]);
    for mut stream in [carol, http] {
        stream.read_to_end(&mut Vec::new()).expect("the node closes the connection");
    }
    wait_until("the session has ended", || visitor.ask("GET", "/topics", &[], "").status == 401);
    request(&mut dave, 18, &[]);
    request(&mut log_in(&node, "carol"), 18, &[]);
}

#[test]
fn an_unknown_user_looks_like_a_known_one_also_after_a_restart() {
    let (_dir, data) = data_dir();
    let salt_and_iterations = |node: &Node, user| {
        String::from_utf8(begin_login(node, user).2).unwrap().split_once(",s=").unwrap().1.to_owned()
    };
    let node = node_with_users(&data, &[]);
    add_user(&node, "carol", &["--iterations", "8192"]);
    let has_feed = || chronik(&["topic", "describe", "__meta", "-b", &node.address], "").status.success();
    wait_until("the cluster is set up", has_feed);
    let [known, unknown] = ["carol", "nobody"].map(|user| salt_and_iterations(&node, user));
    assert!(known.len() == unknown.len() && unknown.ends_with(",i=8192"), "{known} {unknown}");
    node.stop();
    assert_eq!(salt_and_iterations(&node_with_users(&data, &[]), "nobody"), unknown);
}
