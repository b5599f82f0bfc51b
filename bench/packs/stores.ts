/** Prepares the same data on two single nodes: a baseline without packs, and a node of this checkout with packs. */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { hourMs } from '../../src/common/units.ts';
import { packLog, waitUntilIndexed } from '../../test/support/node-packing.ts';
import { eventually, QuorateClient } from '../../test/support/quorate-client.ts';
import { runWorkers } from '../harness/clients.ts';
import { readCpuUs, getPid } from '../harness/measure.ts';
import type { Testbed } from '../harness/testbed.ts';

export type Side = 'baseline' | 'packed';
export type BySide<Value> = Readonly<Record<Side, Value>>;

export interface StoresOptions {
  /** A name for the data directories. */
  readonly name: string;
  readonly baselineProgram: string;
  /** Called once per node, and must return the same requests each time. */
  readonly createExports: () => IterableIterator<Buffer>;
  readonly inFlight: number;
}

export interface Stores {
  /** Both nodes have just been restarted. */
  readonly nodes: BySide<LocalNode>;
  /** The CPU time that packing and verification took. */
  readonly packingCpuUs: number;
}

/** The time that a node gets to compact its log after its last pack. */
const settleMs = 1_000;

/** The scrub would add its CPU time to every measurement. */
const environment = { QUORATE_SCRUB_BYTES_PER_SECOND: '0' };

/** Runs `body` with both stores, and then removes them. */
export async function withStores<Result>(
  testbed: Testbed,
  { name, baselineProgram, createExports, inFlight }: StoresOptions,
  body: (stores: Stores) => Promise<Result>,
): Promise<Result> {
  const createStore = async (side: Side, program: string) => {
    const cluster = await testbed.startCluster(environment, `${name}-${side}`, { nodeCount: 1, program });
    await sendExports(cluster.node('n1'), createExports(), inFlight);
    return cluster;
  };
  const baseline = await createStore('baseline', baselineProgram);
  await baseline.node('n1').stop();
  const packed = await createStore('packed', currentProgramPath);
  const nodes = { baseline: baseline.node('n1'), packed: packed.node('n1') };
  await packLog(nodes.packed, hourMs);
  await waitUntilIndexed(nodes.packed, hourMs);
  await delay(settleMs);
  const totalCpuUs = readCpuUs(getPid(nodes.packed));
  await nodes.packed.stop();
  // Packing begins before the node is ready, so its cost is the difference from a start with nothing to pack.
  await nodes.packed.start();
  const packingCpuUs = totalCpuUs - readCpuUs(getPid(nodes.packed));
  await nodes.baseline.start();
  const result = await body({ nodes, packingCpuUs });
  for (const cluster of [baseline, packed]) await testbed.removeCluster(cluster);
  return result;
}

async function sendExports({ id, http }: LocalNode, bodies: IterableIterator<Buffer>, inFlight: number): Promise<void> {
  const client = new QuorateClient({ id, url: http, timeoutMs: 60_000 });
  const send = async (body: Buffer): Promise<boolean> => {
    const { outcome, detail } = await client.export(body);
    if (outcome !== 'ok' && !detail.startsWith('503')) throw new Error(`an export failed: ${detail}`);
    return outcome === 'ok';
  };
  const sendUntilAcked = (body: Buffer) => eventually('an acknowledgment', () => send(body), { intervalMs: 100 });
  await runWorkers(inFlight, bodies, sendUntilAcked).finally(() => client.close());
}
