/** What a leader takes into its log of the blocks that come to it (rules C1, H2). */
import { beforeEach, describe, expect, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import type { Proposal, ProposeResult } from '../../../src/raft/options.ts';
import { asIndex, asReplicaId, asTerm, emptyLog, type Term } from '../../../src/raft/types.ts';
import { type ReceivedBlock, Inbox } from '../../../src/replication/replica/inbox.ts';
import { BlockBuilder } from '../../../src/store/blocks/block-builder.ts';
import { readBlockId, setLocalBlockId, readLocalBlockId } from '../../../src/store/blocks/block-format.ts';
import { encodeTestExport } from '../../store/export-fixtures.ts';
import { SimClock } from '../../sim/platform/clock.ts';
import { SimProcess } from '../../sim/platform/process.ts';
import { SimScheduler } from '../../sim/platform/scheduler.ts';

const self = asReplicaId('n1#a');
const sender = asReplicaId('n2#b');
const [t3, t4] = [asTerm(3), asTerm(4)];

/** The leader of a term, whose log commits at once. */
class Core {
  readonly role = 'leader';
  readonly leader = self;
  readonly formatLevel = 1;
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

let core: Core;
let inbox: Inbox;
beforeEach(() => {
  core = new Core();
  const clock = new SimClock(new SimProcess(new SimScheduler()));
  const metadata = { current: { modeEpoch: 0, early: {} } };
  const link = { send: () => false };
  const driver = { isWriting: () => false, onBatchReady: () => undefined };
  inbox = new Inbox({ self, core, link, clock, codec: realCodec, metadata, ...driver });
});

function payloadOf(number: number): Uint8Array {
  const request = encodeTestExport([{ trace: number, resource: 'r', scope: 's', text: 't', startNs: 1, endNs: 2 }]);
  const blocks = new BlockBuilder({ codec: realCodec, bootId: '0'.repeat(32) });
  blocks.add(request, walkExportSync(request, limits), 0);
  return blocks.seal(number, 0).payload;
}

/** What the leader appends in one turn, of blocks that arrive together. */
function appended(blocks: readonly ReceivedBlock[], appliedTerm: Term = core.term): readonly Uint8Array[] {
  core.proposed = [];
  for (const block of blocks) inbox.receive(block);
  inbox.append(appliedTerm);
  inbox.onCommit();
  return core.proposed.map(({ payload }) => payload);
}

describe('a block', () => {
  const block = (number: number, term = core.term): ReceivedBlock => ({ term, payload: payloadOf(number), sender });
  const taken = (...blocks: readonly ReceivedBlock[]): string[] => appended(blocks).map(readBlockId);
  const idOf = (number: number): string => readBlockId(payloadOf(number));

  test('is taken once in a term, and again in another', () => {
    expect(taken(block(1), block(1), block(2))).toEqual([idOf(1), idOf(2)]);
    expect(taken(block(1))).toEqual([]);
    core.term = t4;
    expect(taken(block(1))).toEqual([idOf(1)]);
  });

  test('is taken in no other term than its own', () => {
    expect(taken(block(1, t4))).toEqual([]);
    inbox.receive(block(1));
    core.term = t4;
    expect(taken(block(2))).toEqual([idOf(2)]);
  });

  test('that was not appended after all is taken again', () => {
    core.result = 'busy';
    expect(taken(block(1))).toEqual([]);
    core.result = 'appended';
    expect(taken(block(1))).toEqual([idOf(1)]);
  });
});

describe('own blocks', () => {
  /** Block `number` of the start `start`, sent behind the one before it, or behind what is in the log for certain. */
  function own(number: number, { start = 1, first = false } = {}): ReceivedBlock {
    const payload = payloadOf(number);
    setLocalBlockId(payload, { origin: 'ab'.repeat(8), start, number });
    return { term: core.term, payload, after: first ? null : { start, number: number - 1 }, sender };
  }
  const taken = (...blocks: readonly ReceivedBlock[]): unknown[] =>
    appended(blocks).map((payload) => readLocalBlockId(payload)?.number);

  test('come in their order, each once, however they arrive', () => {
    expect(taken(own(3), own(1, { first: true }))).toEqual([1]);
    expect(taken(own(2), own(1, { first: true }))).toEqual([2, 3]);
    expect(taken(own(2), own(3))).toEqual([]);
  });

  test('of a later start follow those of an earlier one, though their numbers are lower', () => {
    expect(taken(own(7, { first: true }))).toEqual([7]);
    expect(taken(own(6, { start: 2, first: true }))).toEqual([6]);
    expect(taken(own(7))).toEqual([]);
  });

  test('that were not appended after all are taken again', () => {
    core.result = 'busy';
    expect(taken(own(1, { first: true }))).toEqual([]);
    core.result = 'appended';
    expect(taken(own(1, { first: true }))).toEqual([1]);
    core.term = t4;
    expect(taken(own(2))).toEqual([]);
  });

  test('are not taken before the leader has applied an entry of its term', () => {
    expect(appended([own(1, { first: true })], asTerm(2))).toEqual([]);
    expect(taken(own(1, { first: true }))).toEqual([1]);
  });
});
