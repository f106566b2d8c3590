/// <reference lib="esnext.disposable" />

/** A running cluster. It stops and deletes its data when this process ends, at the latest, also if that is killed. */
export interface Cluster extends AsyncDisposable {
  /** The `host:port` of each node. */
  readonly brokers: string[];
  /** `brokers`, joined with commas. */
  readonly bootstrapServers: string;
  readonly schemaRegistryUrl: string;
  /** All the variables that `chronik dev` gives to a command. */
  readonly environment: Record<string, string>;
  /** Injects a fault, written as for `chronik chaos`, such as `crash --node 2`. Resolves to what has happened. */
  inject(fault: string): Promise<string>;
  /** Stops the cluster, and resolves when its data is deleted. It may be called again. */
  stop(): Promise<void>;
}

/** Starts a cluster on free ports. The options are those of `chronik dev`, such as `--nodes=1` or `--chaos`. */
export function startCluster(...options: string[]): Promise<Cluster>;
