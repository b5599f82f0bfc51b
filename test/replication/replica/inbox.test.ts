/**
 * Which of the blocks that nodes forward to it the leader appends to its log (rules C1, H2 in docs/protocol.md). A
 * *local block* is one that a node has already acknowledged in AP mode.
 */
import { beforeEach, describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import type { Proposal, ProposeResult } from '../../../src/raft/options.ts';
import { asIndex, asReplicaId, asTerm, emptyLog, type Term } from '../../../src/raft/types.ts';
import { type ReceivedBlock, Inbox } from '../../../src/replication/replica/inbox.ts';
import { failedDelivery } from '../../../src/replication/transport/delivery.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { readBlockId, setLocalBlockId, readLocalBlockId } from '../../../src/store/blocks/block-format.ts';
import { readAllBlockIds } from '../../../src/store/blocks/block-merger.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';
import { encodeTestExport } from '../../store/export-fixtures.ts';

const self = asReplicaId('n1#a');
const sender = asReplicaId('n2#b');
const [t3, t4] = [asTerm(3), asTerm(4)];

/** A leader's Raft core that commits immediately. */
class FakeCore {
  readonly role = 'leader';
  readonly leader = self;
  readonly commit = asIndex(1_000);
  readonly last = emptyLog;
  term = t3;
  result: ProposeResult = 'appended';
  proposed: Proposal[] = [];

  propose(proposals: readonly Proposal[]): ProposeResult {
    if (this.result === 'appended') this.proposed.push(...proposals);
    return this.result;
  }
}

let core: FakeCore;
let inbox: Inbox;
beforeEach(() => {
  core = new FakeCore();
  const clock = new SimClock(new SimProcess(new SimScheduler()));
  // `early` holds the newest replicated local block of each node.
  const metadata = { current: { modeEpoch: 0, early: {} } };
  const link = { send: () => false, trackBulk: () => failedDelivery };
  const driver = { isWriting: () => false, onBatchReady: () => undefined };
  inbox = new Inbox({ self, core, link, clock, codec: realCodec, metadata, ...driver });
});

function buildPayload(number: number): Uint8Array {
  const request = encodeTestExport([{ trace: number, resource: 'r', scope: 's', text: 't', startNs: 1, endNs: 2 }]);
  const builder = new BlockBuilder({ codec: realCodec, bootId: '0'.repeat(32) });
  builder.add(request, walkExportSync(request, limits), 0);
  return builder.seal(number, 0).payload;
}

/** Delivers the blocks together, and returns the payloads that the leader appends in one batch. */
function receiveAndAppend(received: readonly ReceivedBlock[], appliedTerm: Term = core.term): readonly Uint8Array[] {
  core.proposed = [];
  for (const block of received) inbox.receive(block);
  inbox.append(appliedTerm);
  inbox.onCommit();
  return core.proposed.map(({ payload }) => payload);
}

describe('a block', () => {
  const block = (number: number, term = core.term): ReceivedBlock => ({ term, payload: buildPayload(number), sender });
  const submit = (...received: readonly ReceivedBlock[]): string[] =>
    receiveAndAppend(received).flatMap((payload) => readAllBlockIds(payload));
  const getBlockId = (number: number): string => readBlockId(buildPayload(number));

  test('is deduplicated within a term, but not across terms', () => {
    expect(submit(block(1), block(1), block(2))).toEqual([getBlockId(1), getBlockId(2)]);
    expect(submit(block(1))).toEqual([]);
    core.term = t4;
    expect(submit(block(1))).toEqual([getBlockId(1)]);
  });

  test('is accepted only in the term for which it was sent', () => {
    expect(submit(block(1, t4))).toEqual([]);
    inbox.receive(block(1));
    core.term = t4;
    expect(submit(block(2))).toEqual([getBlockId(2)]);
  });

  test('is accepted again after a failed append', () => {
    core.result = 'busy';
    expect(submit(block(1))).toEqual([]);
    core.result = 'appended';
    expect(submit(block(1))).toEqual([getBlockId(1)]);
  });
});

describe('local blocks', () => {
  /**
   * Returns the local block with this number. `start` counts the restarts of the node that wrote it. The block must be
   * appended after its predecessor, unless `first` is set.
   */
  function localBlock(number: number, { start = 1, first = false } = {}): ReceivedBlock {
    const payload = buildPayload(number);
    setLocalBlockId(payload, { origin: 'ab'.repeat(8), start, number });
    return { term: core.term, payload, after: first ? null : { start, number: number - 1 }, sender };
  }
  const submit = (...received: readonly ReceivedBlock[]): unknown[] =>
    receiveAndAppend(received).map((payload) => readLocalBlockId(payload)?.number);

  test('are appended in order and exactly once, in any arrival order', () => {
    expect(submit(localBlock(3), localBlock(1, { first: true }))).toEqual([1]);
    expect(submit(localBlock(2), localBlock(1, { first: true }))).toEqual([2, 3]);
    expect(submit(localBlock(2), localBlock(3))).toEqual([]);
  });

  test('written after a restart are ordered after all earlier ones, even if their numbers are lower', () => {
    expect(submit(localBlock(7, { first: true }))).toEqual([7]);
    expect(submit(localBlock(6, { start: 2, first: true }))).toEqual([6]);
    expect(submit(localBlock(7))).toEqual([]);
  });

  test('are accepted again after a failed append', () => {
    core.result = 'busy';
    expect(submit(localBlock(1, { first: true }))).toEqual([]);
    core.result = 'appended';
    expect(submit(localBlock(1, { first: true }))).toEqual([1]);
    core.term = t4;
    expect(submit(localBlock(2))).toEqual([]);
  });

  test('are not accepted until the leader has applied an entry of its term', () => {
    expect(receiveAndAppend([localBlock(1, { first: true })], asTerm(2))).toEqual([]);
    expect(submit(localBlock(1, { first: true }))).toEqual([1]);
  });
});
