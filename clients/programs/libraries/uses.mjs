// Uses the npm package as the guide does not: imported, with errors, with calls at once, and without stopping it.
import assert from "node:assert/strict";
import { startCluster } from "./package/index.js";

await assert.rejects(startCluster("--set=num.partitions=many"), /num\.partitions/);
await assert.rejects(startCluster("--no-such-option"), /has ended/);

const [cluster, forgotten] = await Promise.all([startCluster("--nodes=1"), startCluster("--nodes=1")]);
assert.notEqual(cluster.bootstrapServers, forgotten.bootstrapServers);
const [wrong, right] = await Promise.allSettled([cluster.inject("crash\n--node 7"), cluster.inject("disconnect")]);
assert.match(wrong.reason.message, /there is no node 7/);
assert.equal(right.value, "cut 0 connections");
await cluster.stop();
await cluster[Symbol.asyncDispose]();
await assert.rejects(cluster.inject("disconnect"), /has ended/);
console.log("done");
