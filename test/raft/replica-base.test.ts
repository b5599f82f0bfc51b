/**
 * Tests the hard state of a replica that has applied a trim, but whose slow disk has not yet stored the new base: the
 * record after which the trimmed log starts (rules A1, G4 in docs/protocol.md).
 */
import { expect, test } from 'vitest';
import { silentLogger } from '../../src/common/logger.ts';
import type { KeyValueStore } from '../../src/platform/key-value.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import type { Message } from '../../src/raft/message.ts';
import {
  asBootId,
  asIndex,
  asReplicaId,
  asTerm,
  type Configuration,
  emptyLog,
  type Entry,
  type EntryKind,
  type LogPosition,
} from '../../src/raft/types.ts';
import { Replica } from '../../src/replication/replica/replica.ts';
import { failedDelivery } from '../../src/replication/transport/delivery.ts';
import { PeerLink } from '../../src/replication/transport/peer-link.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { encodeConfiguration } from '../../src/store/log/configuration-record.ts';
import { hashPayload, getPosition, sealEntry } from '../../src/store/log/entry.ts';
import { HardStateFile, hardStateSlots } from '../../src/store/log/hard-state.ts';
import { LogMetadataTracker } from '../../src/store/log/log-metadata.ts';
import { LogReader } from '../../src/store/log/log-reader.ts';
import { encodeTrim } from '../../src/store/log/trim-record.ts';
import { SimulatedMachine } from '../store/simulated-machine.ts';
import { createTestConsumer } from '../support/log-consumer.ts';

const [n1, n2, n3, n4] = ['n1#a', 'n2#b', 'n3#c', 'n4#d'].map(asReplicaId) as [never, never, never, never];
const bootstrapConfiguration = createVoterConfiguration([n1, n2, n3]);
const withLearner: Configuration = { ...bootstrapConfiguration, learners: [{ replica: n4, replaces: null }] };
const fatal = (error: Error): void => {
  throw error;
};

const createEntryAfter = (previous: LogPosition, kind: EntryKind, payload: Uint8Array): Entry =>
  sealEntry({
    index: asIndex(previous.index + 1),
    term: asTerm(1),
    kind,
    timeMs: 1_000 + previous.index,
    previousHash: previous.hash,
    payloadHash: hashPayload(payload),
    payload,
  });

/** The second voter, whose log writes can be blocked. */
class Follower {
  readonly machine = new SimulatedMachine(1);
  #gate: Promise<void> = Promise.resolve();
  replica: Replica | null = null;
  hardState: HardStateFile | null = null;

  /** Blocks log writes. Each call of the returned function lets one write through. */
  blockWrites(): () => void {
    let releaseOneWrite = (): void => undefined;
    this.#gate = new Promise((resolve) => (releaseOneWrite = resolve));
    return () => {
      this.blockWrites();
      releaseOneWrite();
    };
  }

  async #openLog(): Promise<BlockLog> {
    const keyValue = await this.machine.platform.disk.openKeyValue('log');
    const gated: KeyValueStore = {
      get: (key) => keyValue.get(key),
      getMany: (keys) => keyValue.getMany(keys),
      batch: async (operations, options) => {
        await this.#gate;
        await keyValue.batch(operations, options);
      },
      range: (range) => keyValue.range(range),
      keys: (range) => keyValue.keys(range),
      compact: (range) => keyValue.compact(range),
      close: () => keyValue.close(),
    };
    return BlockLog.open({ kvStore: gated });
  }

  start(): Promise<void> {
    return this.machine.run(async ({ platform }) => {
      const log = await this.#openLog();
      if (log.base === null)
        await log.bootstrap({ clusterId: 'c1', configuration: bootstrapConfiguration, formatLevel: 1 });
      const hardState = await HardStateFile.open(await platform.disk.openSlotFile('hard-state', hardStateSlots));
      if (hardState.state === null)
        await hardState.write({
          clusterId: 'c1',
          incarnation: 'b',
          term: asTerm(0),
          vote: null,
          promised: emptyLog, // The durable tail.
          commit: emptyLog.index,
          modeEpoch: 0,
          own: null, // The end of the local log, which only `ap` mode uses.
          configuration: null,
          formatLevel: 1,
          formatLevelWritten: 1,
        });
      const { clock } = platform;
      const logReader = new LogReader({
        log,
        clock,
        logger: silentLogger,
        peers: () => [],
        sendFetch: () => false,
        fatal,
      });
      this.hardState = hardState;
      this.replica = await Replica.start({
        ...platform,
        self: n2,
        bootId: asBootId('b1'),
        logger: silentLogger,
        barrier: { isClosed: false },
        log,
        logReader,
        hardState,
        termRuns: await log.readTermRuns(),
        computeEntryTimeMs: () => 0,
        consumers: [{ ...createTestConsumer(() => undefined), applied: log.base?.position.index ?? emptyLog.index }],
        metadata: new LogMetadataTracker(),
        getLocalLogEnd: () => null,
        onMembershipChange: () => undefined,
        onLeaderChange: () => undefined,
        onFormatLevelChange: () => undefined,
        link: new PeerLink({ send: () => false, trackBulk: () => failedDelivery }),
        getReportedLastIndex: () => emptyLog.index,
        fatal,
      });
    });
  }

  /** Delivers an append from the leader, and lets the replica process it. */
  async receiveAppend(previous: LogPosition, entries: readonly Entry[], commit: number): Promise<void> {
    const envelope = { from: n1, to: n2, term: asTerm(1), boot: asBootId('a1'), session: 1 };
    const message: Message = {
      ...envelope,
      type: 'append',
      previousIndex: previous.index,
      previousTerm: previous.term,
      entries,
      commit: asIndex(commit),
    };
    this.replica?.receive(message);
    await this.runFor(40);
  }

  runFor(durationMs: number): Promise<unknown> {
    const { scheduler } = this.machine;
    return scheduler.run({ untilMs: scheduler.nowMs + durationMs });
  }
}

test('keeps the committed configuration in the hard state if a trim is applied before it is durable', async () => {
  const follower = new Follower();
  await follower.start();
  const noop = createEntryAfter(emptyLog, 'noop', new Uint8Array(0));
  const change = createEntryAfter(getPosition(noop), 'configuration', encodeConfiguration(withLearner, emptyLog.index));
  // The follower learns that the configuration is committed only after it has written the entry. No further write
  // follows, so the hard state does not record the commit.
  await follower.receiveAppend(emptyLog, [noop, change], 0);
  await follower.receiveAppend(getPosition(change), [], 2);
  expect(follower.hardState?.state).toMatchObject({ commit: 0, configuration: null });
  const base = { position: getPosition(change), timeMs: 1_001, configuration: withLearner, formatLevel: 1 };
  const trim = createEntryAfter(getPosition(change), 'trim', encodeTrim({ ...base, configurationIndex: change.index }));
  // The other replicas commit the trim while it is still waiting for this disk.
  const releaseOneWrite = follower.blockWrites();
  await follower.receiveAppend(getPosition(change), [trim], 2);
  await follower.receiveAppend(getPosition(trim), [], 3);
  expect(follower.replica?.base.position.index).toBe(2);
  releaseOneWrite();
  await follower.runFor(100);
  expect(follower.hardState?.state?.commit).toBe(2);
  // Power fails before the base is on disk. The committed configuration must survive.
  follower.machine.crash('power');
  const restarted = new Follower();
  Object.assign(restarted, { machine: follower.machine });
  await restarted.start();
  expect([restarted.replica?.base.position.index, restarted.replica?.configuration]).toEqual([
    0,
    { index: change.index, configuration: withLearner },
  ]);
});
