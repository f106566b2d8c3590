// Starts Chronik clusters for tests, through `chronik dev --attached`. index.d.ts documents the interface.
"use strict";

const { spawn } = require("node:child_process");
const { once } = require("node:events");
const { existsSync } = require("node:fs");
const { join } = require("node:path");
const { createInterface } = require("node:readline");

const BUNDLED = join(__dirname, "chronik");
const HOW_TO_GET =
  "run `cargo build` in Chronik's checkout or unpack a release, " +
  "and put the binary on the PATH or name it in CHRONIK_BIN";

async function startCluster(...options) {
  const binary = process.env.CHRONIK_BIN || (existsSync(BUNDLED) ? BUNDLED : "chronik");
  const child = spawn(binary, ["dev", "--attached", ...options], { stdio: ["pipe", "pipe", "inherit"] });
  await once(child, "spawn").catch((cause) => {
    throw new Error(`${cause.message}: ${HOW_TO_GET}`, { cause });
  });
  const exit = once(child, "exit");
  const lines = createInterface({ input: child.stdout })[Symbol.asyncIterator]();
  // A write fails if the cluster has ended, which the missing answer reports.
  child.stdin.on("error", () => {});

  // The cluster keeps Node running only while somebody waits for it, so a test that never stops it still ends.
  let waiting = 0;
  async function waitFor(promise) {
    const handles = [child, child.stdout];
    if (waiting++ === 0) handles.forEach((handle) => handle.ref());
    try {
      return await promise;
    } finally {
      if (--waiting === 0) handles.forEach((handle) => handle.unref());
    }
  }

  async function answer() {
    const { value, done } = await waitFor(lines.next());
    if (done) throw new Error("chronik dev has ended; the reason is on stderr");
    const text = value.slice(value.indexOf(" ") + 1);
    if (!value.startsWith("ok ")) throw new Error(`chronik dev: ${text}`);
    return text;
  }

  async function inject(fault) {
    child.stdin.write(`${fault.replaceAll("\n", " ")}\n`);
    return answer();
  }

  async function stop() {
    child.stdin.write("stop\n");
    const [code, signal] = await waitFor(exit);
    if (code !== 0) throw new Error(`chronik dev ended with ${signal ?? `exit code ${code}`}; see stderr`);
  }

  const environment = Object.fromEntries((await answer()).split("\t").map((pair) => pair.split(/=(.*)/, 2)));
  return {
    brokers: environment.BOOTSTRAP_SERVERS.split(","),
    bootstrapServers: environment.BOOTSTRAP_SERVERS,
    schemaRegistryUrl: environment.SCHEMA_REGISTRY_URL,
    environment,
    inject,
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

module.exports = { startCluster };
