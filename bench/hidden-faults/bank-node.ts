/** The single-node cluster to which a simulated bank sends its traces, in real time or in simulated time. */
import { setTimeout as delay } from 'node:timers/promises';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { ChangesResponse } from '../../src/common/api-types.ts';
import { limits } from '../../src/common/limits.ts';
import { decodeJsonExport } from '../../src/otlp/json/json-decode.ts';
import { StoreCluster } from '../../test/service/store-cluster.ts';
import { epochMs } from '../../test/sim/platform/clock.ts';
import { logProgress } from '../harness/command-line.ts';

export interface BankNode {
  readonly nowMs: () => number;
  readonly sleep: (ms: number) => Promise<void>;
  /** Stores an export in OTLP JSON. */
  readonly write: (body: string) => Promise<void>;
  readonly readChanges: () => Promise<ChangesResponse>;
  readonly stop: () => Promise<void>;
}

/** Starts a node process with its data in `directory`. */
export async function startRealNode(directory: string): Promise<BankNode> {
  const cluster = await LocalCluster.start({ data: directory, nodes: 1 });
  const url = cluster.nodes[0]?.http ?? '';
  const request = async (path: string, init?: RequestInit): Promise<string> => {
    const response = await fetch(url + path, init);
    const text = await response.text();
    if (!response.ok) throw new Error(`${path} returned ${response.status}: ${text}`);
    return text;
  };
  return {
    nowMs: () => Date.now(),
    sleep: (ms) => delay(ms),
    async write(body) {
      for (;;)
        try {
          await request('/v1/traces', { method: 'POST', headers: { 'content-type': 'application/json' }, body });
          return;
        } catch (error) {
          logProgress(`retrying an export: ${String(error)}`);
          await delay(1_000);
        }
    },
    readChanges: async () => JSON.parse(await request('/api/v1/changes')) as ChangesResponse,
    stop: async () => void (await cluster.stop()),
  };
}

/** Runs the production store on the simulator's clock and disk, so that an hour of live traffic takes seconds. */
export async function startSimulatedNode(): Promise<BankNode> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6, tuning: { indexFlushEntries: limits.indexFlushEntries } });
  const { scheduler } = cluster;
  const [node] = cluster.nodes;
  node.members = new Map([[node.id, node.address]]);
  await cluster.start(node);
  await cluster.waitUntilCaughtUp();
  return {
    nowMs: () => epochMs + scheduler.nowMs,
    sleep: (ms) => cluster.runFor(ms),
    async write(body) {
      await scheduler.complete(node.runningStore.write(decodeJsonExport(Buffer.from(body), limits).request));
    },
    readChanges: () => scheduler.complete(node.runningStore.changes.read(null)),
    stop: () => scheduler.complete(node.stop()),
  };
}
