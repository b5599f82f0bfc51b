/** The ingest path from exports to blocks: batching, backpressure, and time slicing of large exports. */
import { expect, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { realCodec } from '../../src/platform/real/codec.ts';
import type { Executor } from '../../src/platform/executor.ts';
import type { ProposalOutcome } from '../../src/replication/replica/proposals.ts';
import { QuorateError } from '../../src/common/errors.ts';
import { readSpanCount } from '../../src/store/blocks/block-format.ts';
import { BlockReader } from '../../src/store/blocks/block-reader.ts';
import { IngestBatcher } from '../../src/service/ingest.ts';
import { encodeSpansAsExport, encodeSpanFields } from '../otlp/bytes.ts';
import { ManualClock } from '../support/manual-clock.ts';
import { bytesField } from '../support/protobuf-writer.ts';

function setUp() {
  const clock = new ManualClock();
  let slices = 0;
  const executor: Executor = {
    nextTurn: async () => new Promise((resolve) => setImmediate(resolve)),
    run: async (job) => {
      for (;;) {
        const step = job.next();
        if (step.done === true) return step.value;
        slices += 1;
      }
    },
  };
  const proposals: ((outcome: ProposalOutcome) => void)[] = [];
  const payloads: Uint8Array[] = [];
  const cluster = { isFetchingTombstones: false };
  const ingest = new IngestBatcher({
    clock,
    codec: realCodec,
    executor,
    limits,
    redactor: null,
    getTombstones: () => null,
    isFetchingTombstones: () => cluster.isFetchingTombstones,
    bootId: '0'.repeat(32),
    propose: async (_, payload) => {
      payloads.push(payload);
      return new Promise((resolve) => proposals.push(resolve));
    },
    confirmLocalAck: () => 'alone',
    createUnavailableError: () => new QuorateError('unavailable', 'no quorum'),
    onAcknowledged: () => undefined,
  });
  return { clock, ingest, proposals, payloads, cluster, slices: () => slices };
}

/** An export that fills a whole block. */
const largeExport = encodeSpansAsExport(encodeSpanFields(bytesField(5, 'n'.repeat(limits.spanBytesMax - 100))));
const runEventLoop = async (count = 40): Promise<void> => {
  for (let turn = 0; turn < count; turn += 1) await new Promise((resolve) => setImmediate(resolve));
};

test('reports overload while the oldest export has waited too long for a block', async () => {
  const { clock, ingest, proposals } = setUp();
  const writes = Array.from({ length: limits.blocksInFlightMax + 3 }, async () => ingest.write(largeExport));
  await runEventLoop();
  expect(ingest.isOverloaded).toBe(false);
  clock.advance(limits.queueWaitMsMax + 1);
  expect(ingest.isOverloaded).toBe(true);
  for (let committed = 0; committed < writes.length; committed += 1) {
    proposals[committed]?.('committed');
    await runEventLoop();
  }
  expect(ingest.isOverloaded).toBe(false);
  expect((await Promise.all(writes)).map(({ accepted }) => accepted)).toEqual(writes.map(() => 1));
});

test('a flood of small exports is added in bounded turns, and acknowledged in bounded blocks', async () => {
  const { clock, ingest, proposals, payloads } = setUp();
  const exportCount = 3 * limits.blockExportsMax;
  const writes = Array.from({ length: exportCount }, () => ingest.write(encodeSpansAsExport(encodeSpanFields())));
  const addedPerTurn: number[] = [];
  for (let turn = 0; turn < 40; turn += 1) {
    const queueLength = ingest.queueLength;
    await runEventLoop(1);
    addedPerTurn.push(queueLength - ingest.queueLength);
  }
  expect(Math.max(...addedPerTurn)).toBe(256);
  for (let block = 0; block < proposals.length; block += 1) {
    proposals[block]?.('committed');
    await runEventLoop();
    clock.advance(limits.blockDelayMsMax);
    await runEventLoop();
  }
  const spanCounts = payloads.map(readSpanCount);
  expect(Math.max(...spanCounts)).toBe(limits.blockExportsMax);
  expect(await Promise.all(writes)).toHaveLength(exportCount);
});

test('a turn adds at most four large exports', async () => {
  const { ingest } = setUp();
  const request = encodeSpansAsExport(encodeSpanFields(bytesField(5, 'n'.repeat(100_000))));
  for (let count = 0; count < 20; count += 1) void ingest.write(request);
  const queueLengths = new Set<number>();
  for (let turn = 0; turn < 20; turn += 1) {
    queueLengths.add(ingest.queueLength);
    await runEventLoop(1);
  }
  expect([...queueLengths]).toEqual([20, 16, 12, 8, 4, 0]);
});

test("one tenant's flood of small exports does not keep another's export out of the first block", async () => {
  const { ingest, proposals } = setUp();
  const request = encodeSpansAsExport(encodeSpanFields());
  for (let count = 0; count < 8 * limits.blockExportsMax; count += 1) void ingest.write(request, { tenant: 'noisy' });
  let isAcknowledged = false;
  void ingest.write(request, { tenant: 'quiet' }).then(() => (isAcknowledged = true));
  await runEventLoop();
  proposals[0]?.('committed');
  await runEventLoop();
  expect(isAcknowledged).toBe(true);
});

test('pipelines a bounded number of small blocks while commits are slow, without shedding load', async () => {
  const { clock, ingest, proposals } = setUp();
  const blockCounts: number[] = [];
  for (let count = 0; count < 8; count += 1) {
    void ingest.write(encodeSpansAsExport(encodeSpanFields()));
    await runEventLoop();
    clock.advance(limits.blockDelayMsMax);
    await runEventLoop();
    blockCounts.push(proposals.length);
  }
  expect(blockCounts).toEqual([1, 2, 3, 4, 5, 5, 5, 5]);
  clock.advance(limits.queueWaitMsMax + 1);
  expect(ingest.isOverloaded).toBe(false);
  proposals[1]?.('committed');
  await runEventLoop();
  expect(proposals).toHaveLength(6);
});

test("a tenant's export is neither shed nor queued behind another tenant's backlog", async () => {
  const { clock, ingest, proposals } = setUp();
  for (let count = 0; count < 4 * limits.blocksInFlightMax; count += 1)
    void ingest.write(largeExport, { tenant: 'busy' });
  await runEventLoop();
  let isAcknowledged = false;
  void ingest.write(encodeSpansAsExport(encodeSpanFields()), { tenant: 'quiet' }).then(() => (isAcknowledged = true));
  await runEventLoop();
  clock.advance(limits.queueWaitMsMax + 1);
  expect(['busy', 'quiet'].map((tenant) => ingest.shouldShed(tenant))).toEqual([true, false]);
  for (let block = 0; block < limits.blocksInFlightMax + 2; block += 1) {
    proposals[block]?.('committed');
    await runEventLoop();
  }
  expect([isAcknowledged, ingest.shouldShed('busy')]).toEqual([true, true]);
});

test('removes a write from the queue if it is not in a block by its deadline', async () => {
  const { clock, ingest } = setUp();
  const writes = Array.from({ length: limits.blocksInFlightMax + 3 }, async () =>
    ingest.write(largeExport).catch((error: unknown) => error),
  );
  await runEventLoop();
  clock.advance(limits.writeDeadlineMs);
  for (const outcome of await Promise.all(writes)) expect(outcome).toMatchObject({ code: 'unavailable' });
  expect(ingest.isOverloaded).toBe(false);
});

test.each([
  ['small exports', encodeSpansAsExport(encodeSpanFields())],
  ['exports of 100 KiB', encodeSpansAsExport(encodeSpanFields(bytesField(5, 'n'.repeat(100 * 1_024))))],
])(
  'batches %s from clients that were acknowledged together, and waits only briefly for a late client',
  async (_, body) => {
    const { clock, ingest, proposals } = setUp();
    const write = async (): Promise<unknown> => ingest.write(body);
    const commitLast = async (): Promise<void> => {
      proposals.at(-1)?.('committed');
      await runEventLoop();
    };
    void [write(), write()];
    await runEventLoop();
    await commitLast();
    void write();
    await runEventLoop();
    expect(proposals).toHaveLength(1);
    void write();
    await runEventLoop();
    expect(proposals).toHaveLength(2);
    await commitLast();
    void write();
    await runEventLoop();
    expect(proposals).toHaveLength(2);
    clock.advance(limits.batchWaitMsMax);
    await runEventLoop();
    expect(proposals).toHaveLength(3);
    await commitLast();
    // The last block had a single client, so there is no other client to wait for.
    void write();
    await runEventLoop();
    expect(proposals).toHaveLength(4);
  },
);

test('walks a large export in time slices, and a typical one synchronously', async () => {
  const { ingest, proposals, slices } = setUp();
  const small = ingest.write(encodeSpansAsExport(encodeSpanFields()));
  await runEventLoop();
  proposals[0]?.('committed');
  await small;
  expect(slices()).toBe(0);
  const manySpans = ingest.write(encodeSpansAsExport(...Array.from({ length: 20_000 }, () => encodeSpanFields())));
  await runEventLoop();
  proposals[1]?.('committed');
  expect(await manySpans).toMatchObject({ accepted: 20_000, rejected: 0, firstMessage: null });
  expect(slices()).toBeGreaterThan(5);
});

test('writes a summary of format 3, with rollups, into a block', async () => {
  const { ingest, proposals, payloads } = setUp();
  // The export must span several frames, because single-frame blocks have no summary.
  const spans = Array.from({ length: 20 }, () => encodeSpanFields(bytesField(5, 'n'.repeat(10_000))));
  const written = ingest.write(encodeSpansAsExport(...spans));
  await runEventLoop();
  proposals.at(-1)?.('committed');
  await written;
  const summaries = payloads.map((payload) => new BlockReader(payload, realCodec).storedSummary);
  expect(summaries.map((summary) => [summary?.format, summary?.rollups !== null])).toEqual([[3, true]]);
});

test('does not acknowledge a committed export while tombstones are being fetched, but does acknowledge one in mode ap', async () => {
  const { ingest, proposals, cluster } = setUp();
  cluster.isFetchingTombstones = true;
  const write = async (outcome: ProposalOutcome): Promise<unknown> => {
    const result = ingest.write(encodeSpansAsExport(encodeSpanFields())).catch((error: unknown) => error);
    await runEventLoop();
    proposals.at(-1)?.(outcome);
    return result;
  };
  expect(await write('committed')).toMatchObject({ code: 'unavailable' });
  // `alone` means that the block is durable only in the local log.
  expect(await write('alone')).toMatchObject({ accepted: 1, mode: 'ap' });
});
