/** How a new member copies packs, index windows and expiry markers (rules P10 to P14 in docs/protocol.md). */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { sha256Hex } from '../../src/platform/digest.ts';
import { type Chunk, decodeChunk, encodeChunk } from '../../src/replication/transfer/chunk.ts';
import { PeerLink } from '../../src/replication/transport/peer-link.ts';
import type { PeerMessage } from '../../src/replication/transport/transport.ts';
import { spanIdsStream } from '../../src/store/packs/pack-constants.ts';
import { PackStore, packStoreName } from '../../src/store/packs/pack-store.ts';
import { simCodec } from '../sim/platform/codec.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { alterStream } from '../store/packs/pack-fixtures.ts';
import { startPackingCluster, verifyNode, waitUntilPacked } from './packing-cluster.ts';
import type { ClusterNode, StoreCluster } from './store-cluster.ts';

const traces = Array.from({ length: 24 }, (_, position) => position + 1);
const completedLine = 'info: state transfer completed';
/** Each chunk holds one window or one pack. */
const tuning = { transferChunkBytes: 1, transferTimeoutMs: 2_000 };

interface Scenario {
  readonly cluster: StoreCluster;
  readonly leader: ClusterNode;
  readonly other: ClusterNode;
  readonly receiver: ClusterNode;
}

function assignRoles(cluster: StoreCluster): Scenario {
  const leader = cluster.leader as ClusterNode;
  const [receiver, other] = cluster.nodes.filter((node) => node !== leader) as [ClusterNode, ClusterNode];
  return { cluster, leader, other, receiver };
}

/** Returns a cluster that has packed `traces`, with one follower stopped and wiped. */
async function loseDisk(configure?: (node: ClusterNode) => void): Promise<Scenario> {
  const cluster = await startPackingCluster({ tuning }, configure);
  for (const trace of traces) {
    await cluster.write(cluster.nodes[0], [trace]);
    if (trace % 8 === 0) await waitUntilPacked(cluster, ...cluster.nodes);
  }
  const scenario = assignRoles(cluster);
  scenario.receiver.crash();
  scenario.receiver.disk.wipe();
  return scenario;
}

type Response = PeerMessage & { readonly kind: 'transfer-response' };

/** Returns the list of the chunks that are delivered from now on. `alter` can replace a response, or drop it. */
function interceptChunks(
  alter: (response: Response, chunk: Chunk) => Response | null = (response) => response,
): Chunk[] {
  const chunks: Chunk[] = [];
  const receive: PeerLink['receive'] = Reflect.get(PeerLink.prototype, 'receive');
  const spy = vi.spyOn(PeerLink.prototype, 'receive').mockImplementation(function (this: PeerLink, from, message) {
    if (message.kind !== 'transfer-response') return receive.call(this, from, message);
    const chunk = decodeChunk(message.payload);
    const altered = alter(message, chunk);
    if (altered === null) return;
    chunks.push(chunk);
    receive.call(this, from, altered);
  });
  onTestFinished(() => spy.mockRestore());
  return chunks;
}

const countChunks = (chunks: readonly Chunk[], what: string): number =>
  chunks.filter(({ header }) => header.what === what).length;

/** Checks that the receiver becomes a voter with all traces, and with an index that matches its log. */
async function expectReplaced({ cluster, receiver }: Scenario, deleted: readonly number[] = []): Promise<void> {
  await cluster.waitUntilCaughtUp();
  for (const trace of traces)
    expect(await cluster.readSpanNames(receiver, trace)).toEqual(deleted.includes(trace) ? [] : [`span of ${trace}`]);
  await cluster.scheduler.complete(receiver.stop());
  expect(await verifyNode(cluster, receiver)).toEqual({ findings: [], blocks: traces.length });
}

function expectTransferred({ logLines }: ClusterNode): void {
  expect(logLines).toContain(completedLine);
  expect(logLines.filter((line) => line.includes('rebuilding the index'))).toEqual([]);
}

test('a replaced node copies packs and windows, and rebuilds only single entries', async () => {
  const scenario = await loseDisk();
  const { cluster, receiver } = scenario;
  const rebuild = vi.spyOn(PackStore.prototype, 'rebuild');
  onTestFinished(() => rebuild.mockRestore());
  await cluster.start(receiver);
  await cluster.waitUntilCaughtUp();
  expect(rebuild.mock.calls.filter(([, first, last]) => first !== last)).toEqual([]);
  expect(rebuild.mock.calls.length).toBeLessThan(traces.length / 2);
  expectTransferred(receiver);
  await expectReplaced(scenario);
});

test('the receiver and its peers report the progress and the remaining time', async () => {
  const scenario = await loseDisk();
  const { cluster, leader, receiver } = scenario;
  let isStalled = true;
  interceptChunks((response, { header }) => (isStalled && header.what === 'log' ? null : response));
  await cluster.start(receiver);
  const getProgress = () =>
    leader.runningStore.cluster.status.members.find(({ id }) => id === receiver.id)?.stateTransfer;
  await cluster.runUntil(() => (getProgress()?.remainingMs ?? 0) > 0);
  expect(getProgress()?.copiedBytes).toBeLessThan(getProgress()?.totalBytes ?? 0);
  expect(receiver.runningStore.cluster.status.waiting).toMatch(/from n\d: \d+% of .* \d+ s left/);
  isStalled = false;
  await expectReplaced(scenario);
  expect(getProgress()).toBeUndefined();
});

describe.each(['windows', 'log'])('during the copy of the %s', (phase) => {
  async function startTransfer(): Promise<Scenario & { readonly chunks: readonly Chunk[] }> {
    const scenario = await loseDisk();
    const chunks = interceptChunks();
    await scenario.cluster.start(scenario.receiver);
    await scenario.cluster.runUntil(() => countChunks(chunks, phase) === 2);
    return { ...scenario, chunks };
  }

  test.each(['crashes', 'stops'])('a receiver that %s continues after its restart', async (how) => {
    const scenario = await startTransfer();
    const { cluster, receiver, chunks } = scenario;
    const windowCount = countChunks(chunks, 'windows');
    if (how === 'crashes') receiver.crash();
    else await cluster.scheduler.complete(receiver.stop());
    await cluster.start(receiver);
    await expectReplaced(scenario);
    expectTransferred(receiver);
    expect(countChunks(chunks, 'windows') > windowCount).toBe(phase === 'windows');
  });

  test('a restart of the donors does not end the transfer', async () => {
    const scenario = await startTransfer();
    const { cluster, leader, other, receiver } = scenario;
    for (const node of [leader, other]) node.crash();
    await cluster.start(leader, other);
    await expectReplaced(scenario);
    expectTransferred(receiver);
  });

  test.each([100, 1_500])(
    'traces that are deleted %i ms before the next chunk leave nothing on the receiver',
    async (delayMs) => {
      const scenario = await startTransfer();
      const { cluster, leader, receiver } = scenario;
      const deleted = [3, 24];
      const isStored = (store: string, trace: number): boolean =>
        receiver.disk.entries(store).some(([, value]) => Buffer.from(value).includes(`span of ${trace}`));
      receiver.pauseFor(delayMs);
      const { deletions } = leader.runningStore;
      const traceIds = Buffer.concat(deleted.map((trace) => makeTraceId(trace)));
      await cluster.scheduler.complete(deletions.deleteTraces({ traceIds, spans: 2, ticket: null, by: null }));
      await cluster.waitUntilCaughtUp();
      const { deletion } = deletions.completedDeletions.at(-1) ?? expect.fail('no deletion');
      await cluster.runUntil(() => deletions.getNodeStatuses(deletion).every(({ state }) => state === 'clean'));
      await waitUntilPacked(cluster, receiver);
      for (const store of ['index', packStoreName])
        expect(
          [...deleted, 5, 22].filter((trace) => isStored(store, trace)),
          store,
        ).toEqual([5, 22]);
      expectTransferred(receiver);
      await expectReplaced(scenario, deleted);
    },
  );
});

const flipLastBit = (bytes: Uint8Array): Uint8Array =>
  new Uint8Array(bytes).with(bytes.length - 1, (bytes.at(-1) ?? 0) ^ 1);

test.each<[name: string, what: string, alter: (parts: readonly Uint8Array[]) => readonly Uint8Array[]]>([
  ['a corrupt index record', 'windows', (parts) => parts.with(1, flipLastBit(parts[1] as Uint8Array))],
  ['a corrupt pack', 'log', (parts) => parts.map(flipLastBit)],
  ['a pack that does not continue the log', 'log', (parts) => [...parts, ...parts]],
  [
    'a pack that does not reproduce its blocks',
    'log',
    (parts) => parts.map((pack) => alterStream(pack, spanIdsStream, (bytes) => bytes.fill(7), simCodec)),
  ],
  ['no entries', 'log', () => []],
])('if every donor sends %s, the node catches up from the leader', async (_, what, alter) => {
  const scenario = await loseDisk();
  interceptChunks((response, { header, parts }) => {
    const payload = encodeChunk({ header, parts: header.what === what ? alter(parts) : parts });
    return { ...response, payload, digest: sha256Hex(payload) };
  });
  await scenario.cluster.start(scenario.receiver);
  await expectReplaced(scenario);
  expect(scenario.receiver.logLines).toContainEqual(expect.stringContaining('state transfer failed'));
});

test('a chunk with a wrong digest is rejected, and another donor continues', async () => {
  const scenario = await loseDisk();
  const chunks = interceptChunks((response) =>
    countChunks(chunks, 'log') === 1 && decodeChunk(response.payload).header.what === 'log'
      ? { ...response, digest: '' }
      : response,
  );
  await scenario.cluster.start(scenario.receiver);
  await expectReplaced(scenario);
  expect(scenario.receiver.logLines).toContainEqual(expect.stringContaining('rejected invalid data'));
  expectTransferred(scenario.receiver);
});

test('a transfer that stalls keeps the copied entries, and the leader sends the rest', async () => {
  const scenario = await loseDisk();
  const chunks = interceptChunks((response) => (countChunks(chunks, 'log') < 2 ? response : null));
  await scenario.cluster.start(scenario.receiver);
  await expectReplaced(scenario);
  expect(scenario.receiver.logLines).not.toContain(completedLine);
});

test('partly expired traces stay marked on a node that is replaced, or rebuilds its index', async () => {
  const cluster = await startPackingCluster({ retention: { ageMs: 40_000, bytes: null } });
  const { leader, other, receiver } = assignRoles(cluster);
  // The first window of trace 1 will be dropped, and that of trace 3 expired but still indexed.
  await cluster.write(leader, [1]);
  for (let i = 0; i < limits.indexExpiredWindows + 3; i += 1) {
    await cluster.write(leader, [2]);
    await cluster.runFor(300);
  }
  await cluster.write(leader, [3]);
  await cluster.runFor(30_000);
  await cluster.write(leader, [1, 3, 4]);
  await cluster.runFor(17_000);
  const expectMarked = async (): Promise<void> => {
    for (const trace of [1, 3, 4])
      expect((await cluster.read(receiver, trace, 'stale')).gaps).toEqual(trace === 4 ? [] : [{ kind: 'expired' }]);
  };
  const losses = [
    () => receiver.disk.wipe(),
    () => receiver.disk.loseStore('index'),
    () => {
      // A node that does not pack receives the log from the leader.
      receiver.packAfterMs = null;
      receiver.disk.wipe();
    },
  ];
  for (const lose of losses) {
    receiver.crash();
    lose();
    await cluster.start(receiver);
    await cluster.waitUntilCaughtUp();
    await expectMarked();
    await cluster.runFor(500);
  }
  expect(receiver.logLines.filter((line) => line === completedLine)).toHaveLength(1);
  for (const node of [leader, other, receiver]) node.crash();
  await cluster.start(receiver);
  await expectMarked();
});

describe('a node that cannot fetch expiry markers', () => {
  /** Trace 1 is partly expired, and all nodes are down. */
  async function loseMarkers() {
    const cluster = await startPackingCluster({ retention: { ageMs: 60_000, bytes: null } });
    const scenario = assignRoles(cluster);
    await cluster.write(scenario.leader, [1]);
    await cluster.runFor(55_000);
    await cluster.write(scenario.leader, [1, 2]);
    await cluster.runFor(15_000);
    for (const node of cluster.nodes) node.crash();
    scenario.receiver.disk.loseStore('index');
    const readGaps = async (trace: number): Promise<string[]> =>
      (await cluster.read(scenario.receiver, trace, 'stale')).gaps.map(({ kind }) => kind);
    return { ...scenario, readGaps };
  }

  test('reports a gap for the older traces, also after a restart, until a peer has the markers', async () => {
    const { cluster, leader, other, receiver, readGaps } = await loseMarkers();
    for (let boot = 0; boot < 2; boot += 1) {
      await cluster.start(receiver);
      await cluster.runFor(1_000);
      expect([await readGaps(1), await readGaps(9)]).toEqual([['expiry-unknown'], []]);
      await cluster.scheduler.complete(receiver.stop());
    }
    other.disk.loseStore('index');
    await cluster.start(receiver, other);
    await cluster.runUntil(() => receiver.runningStore.ready);
    await cluster.runFor(1_000);
    await cluster.write(receiver, [3]);
    expect([await readGaps(1), await readGaps(3)]).toEqual([['expiry-unknown'], []]);
    await cluster.start(leader);
    await cluster.runFor(5_000);
    expect([await readGaps(1), await readGaps(2)]).toEqual([['expired'], []]);
  });
});
