/**
 * In AP mode, a node stores acknowledged blocks in its local log, and replicates them into the Raft log afterward.
 * Tests retransmission, a block that is unreadable or slow to read, and the reported age of the oldest unreplicated block.
 */
import { expect, test, vi } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import { Sleeper } from '../../../src/platform/timers.ts';
import { asIndex, asTerm, emptyLog, type Entry, type LogIndex } from '../../../src/raft/types.ts';
import {
  LocalLogReplicator,
  type LocalLogReplicatorOptions,
} from '../../../src/replication/ap/local-log-replicator.ts';
import type { LocalLog } from '../../../src/replication/ap/local-log.ts';
import { completedDelivery, type Delivery, type DeliveryState } from '../../../src/replication/transport/delivery.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { setLocalBlockId } from '../../../src/store/blocks/block-format.ts';
import { LogMetadataTracker } from '../../../src/store/log/log-metadata.ts';
import { encodeSpanFields, encodeSpansAsExport, walkTestExport } from '../../otlp/bytes.ts';
import { makeEntryAfter } from '../../store/entry-fixtures.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';

type FakeLocalLog = Pick<LocalLog, 'base' | 'end' | 'tryRead'>;

const createReplicator = (
  machine: SimulatedMachine,
  localLog: FakeLocalLog,
  metadata = new LogMetadataTracker(),
  replica: Partial<LocalLogReplicatorOptions['replica']> = {},
): LocalLogReplicator =>
  new LocalLogReplicator({
    ...machine.platform,
    localLog: localLog as LocalLog,
    replica: {
      sendLocalBlock: () => completedDelivery,
      status: { term: emptyLog.term },
      logProgress: { applied: emptyLog.index, leaderLast: emptyLog.index },
      ...replica,
    },
    metadata,
    logger: silentLogger,
    fatal: (error) => {
      throw error;
    },
  });

function makeLocalEntry(number: number, timeMs: number): Entry {
  const request = encodeSpansAsExport(encodeSpanFields());
  const builder = new BlockBuilder({ codec: realCodec, bootId: 'ab'.repeat(16) });
  builder.add(request, walkTestExport(request));
  const { payload } = builder.seal(1, 0);
  setLocalBlockId(payload, { origin: 'ab'.repeat(8), start: 1, number });
  return { ...makeEntryAfter({ ...emptyLog, index: asIndex(number - 1) }, { payload }), timeMs };
}

test.each<{ scenario: string; states: DeliveryState[]; noopTerm: number; sends: number }>([
  { scenario: 'keeps blocks that are in transit', states: ['in-transit', 'in-transit'], noopTerm: 2, sends: 2 },
  { scenario: 'keeps a window that is partly delivered', states: ['delivered', 'in-transit'], noopTerm: 2, sends: 2 },
  { scenario: 'resends blocks that arrived before it', states: ['delivered', 'delivered'], noopTerm: 2, sends: 4 },
  { scenario: 'resends blocks of an earlier term', states: ['in-transit', 'in-transit'], noopTerm: 3, sends: 4 },
])('applying the first entry of a term $scenario', async ({ states, noopTerm, sends }) => {
  const machine = new SimulatedMachine(1);
  const advanceClock = () => machine.wait(new Sleeper(machine.platform.clock).sleep(10));
  const localLog: FakeLocalLog = {
    base: emptyLog.index,
    end: { ...emptyLog, index: asIndex(states.length) },
    tryRead: async (index) => makeLocalEntry(index, 0),
  };
  let sendCount = 0;
  const sendLocalBlock = (): Delivery => ({ state: states[sendCount++] ?? 'in-transit', unconfirmedBytes: 0 });
  const replicator = createReplicator(machine, localLog, undefined, { sendLocalBlock, status: { term: asTerm(2) } });
  replicator.poll();
  await advanceClock();
  replicator.onNoopApplied({ term: asTerm(noopTerm), index: asIndex(5) });
  await advanceClock();
  expect(sendCount).toBe(sends);
});

test('reports a corrupt block to its waiter as lost, never as replicated', async () => {
  const machine = new SimulatedMachine(1);
  const localLog: FakeLocalLog = {
    base: emptyLog.index,
    end: { ...emptyLog, index: asIndex(1) },
    tryRead: async () => null,
  };
  const replicator = createReplicator(machine, localLog);
  const isReplicated = replicator.waitUntilReplicated(asIndex(1));
  replicator.poll();
  expect(await machine.wait(isReplicated)).toBe(false);
  expect(replicator.replicatedThrough).toBe(1);
});

test.each([
  ['after a restart', 0],
  ['after the blocks in flight are replicated', 1],
])('a new block does not hide the age of an older one that is still being read %s', async (_, sentBlocks) => {
  const machine = new SimulatedMachine(1);
  const { clock } = machine.platform;
  const advanceClock = () => machine.wait(new Sleeper(clock).sleep(10));
  const oldBlockAgeMs = 60_000;
  const oldEntries = [1, 2].map((number) => makeLocalEntry(number, clock.nowMs() - oldBlockAgeMs));
  const slowRead = Promise.withResolvers<void>();
  const localLog = {
    base: emptyLog.index,
    end: { ...emptyLog, index: asIndex(2) },
    tryRead: async (index: LogIndex) => {
      if (index > sentBlocks) await slowRead.promise;
      return oldEntries[index - 1] ?? newEntry;
    },
  };
  const newEntry = makeLocalEntry(3, clock.nowMs());
  const metadata = new LogMetadataTracker();
  const replicator = createReplicator(machine, localLog, metadata);
  replicator.poll();
  await advanceClock();
  for (const entry of oldEntries.slice(0, sentBlocks)) metadata.apply(entry);
  replicator.onApplied();
  expect(replicator.replicatedThrough).toBe(sentBlocks);

  localLog.end = { ...emptyLog, index: newEntry.index };
  replicator.onAppended(newEntry);
  await advanceClock();
  // An age of 0 means unknown. The search for traces to delete waits only for blocks that are older than the search, so
  // any other small age would let it miss the older block.
  expect(replicator.unreplicated.ageMs).toSatisfy((ageMs: number) => ageMs === 0 || ageMs > oldBlockAgeMs);

  slowRead.resolve();
  await advanceClock();
  expect(replicator.unreplicated.ageMs).toBeGreaterThan(oldBlockAgeMs);
});

test.each([
  ['this process', 0, 10_000],
  ['an earlier process', 1, 10_000 + limits.readDeadlineMs],
])(
  'setting the wall clock back does not lower the age of a block from %s',
  async (_, blocksAtStartup, expectedAgeMs) => {
    const machine = new SimulatedMachine(1);
    const { clock } = machine.platform;
    const entry = makeLocalEntry(1, clock.nowMs());
    const localLog = {
      base: emptyLog.index,
      end: { ...emptyLog, index: asIndex(blocksAtStartup) },
      tryRead: async () => entry,
    };
    const replicator = createReplicator(machine, localLog);
    localLog.end = { ...emptyLog, index: entry.index };
    if (blocksAtStartup === 0) replicator.onAppended(entry);
    replicator.poll();
    await machine.wait(new Sleeper(clock).sleep(10_000));
    vi.spyOn(clock, 'nowMs').mockReturnValue(entry.timeMs + 100);
    expect(replicator.unreplicated.ageMs).toBe(expectedAgeMs);
  },
);
