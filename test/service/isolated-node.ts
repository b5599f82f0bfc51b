/** A single node on a simulated machine, with a prepared disk and no reachable peers. */
import { type ClientLimits, limits } from '../../src/common/limits.ts';
import { silentLogger } from '../../src/common/logger.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { asIndex, asNodeId, asReplicaId, asTerm, emptyLog, type Entry } from '../../src/raft/types.ts';
import { type Delivery, failedDelivery } from '../../src/replication/transport/delivery.ts';
import type { Hello, Transport, TransportHandlers } from '../../src/replication/transport/transport.ts';
import { TraceStore } from '../../src/service/trace-store.ts';
import { BlockLog } from '../../src/store/log/block-log.ts';
import { type HardState, HardStateFile, hardStateSlots } from '../../src/store/log/hard-state.ts';
import { SimulatedMachine } from '../store/simulated-machine.ts';
import { createTestConsumer } from '../support/log-consumer.ts';

export const voters = ['n1#i1', 'n2#i2', 'n3#i3'].map((voter) => asReplicaId(voter));
/** `promised` is the durable tail, and `own` is the end of the local log. */
export const initialHardState: HardState = {
  clusterId: 'c1',
  incarnation: 'i1',
  term: asTerm(0),
  vote: null,
  promised: emptyLog,
  commit: asIndex(0),
  modeEpoch: 0,
  own: null,
  formatLevel: supportedFormatLevels.newest,
  formatLevelWritten: supportedFormatLevels.newest,
  configuration: null,
};

/** A transport without peers. Tests inject events through `handlers`. */
class IsolatedTransport implements Transport {
  readonly brokenLinks = [];
  handlers: TransportHandlers | null = null;
  /** Returns the node's hello message. Throws until the node has started. */
  hello: () => Hello = () => {
    throw new Error('the node has not started');
  };

  async start(hello: () => Hello, handlers: TransportHandlers): Promise<void> {
    this.hello = hello;
    this.handlers = handlers;
  }
  send(): boolean {
    return false;
  }
  trackBulk(): Delivery {
    return failedDelivery;
  }
  getReceivedBulkBytes(): number {
    return 0;
  }
  setPeers(): void {}
  onHelloChanged(): void {}
  async close(): Promise<void> {}
}

export class IsolatedNode {
  readonly machine = new SimulatedMachine(1);
  readonly transport = new IsolatedTransport();
  readonly committedEntries: Entry[] = [];
  readonly consumers = [createTestConsumer((entry) => this.committedEntries.push(entry))];
  failure: Error | null = null;

  /** Writes the hard state and the log that an earlier run would have left. */
  async prepareDisk(state: HardState, log: { voters: typeof voters; entries: readonly Entry[] } | null): Promise<void> {
    const { disk } = this.machine.platform;
    await this.machine.run(async () => {
      const hardState = await HardStateFile.open(await disk.openSlotFile('hard-state', hardStateSlots));
      await hardState.write(state);
      const blockLog = await BlockLog.open({ kvStore: await disk.openKeyValue('log') });
      if (log !== null)
        await blockLog.bootstrap({
          clusterId: 'c1',
          configuration: createVoterConfiguration(log.voters),
          formatLevel: supportedFormatLevels.newest,
        });
      if (log !== null && log.entries.length > 0) {
        blockLog.stage({ sequence: 1, truncateFrom: null, entries: log.entries });
        await blockLog.flush();
      }
    });
    this.machine.crash('process');
  }

  open(
    members: readonly string[],
    lookupLimits: Pick<Partial<ClientLimits>, 'lookupBlocksMax' | 'lookupBytesMax'> = {},
  ): Promise<TraceStore> {
    return this.machine.wait(
      TraceStore.open({
        platform: this.machine.platform,
        transport: this.transport,
        node: asNodeId('n1'),
        httpUrl: 'http://n1',
        address: 'n1:4319',
        members: new Map(members.map((id) => [asNodeId(id), `${id}:4319`])),
        logger: silentLogger,
        limits: { ...limits, ...lookupLimits },
        consumers: this.consumers,
        fatal: (error) => (this.failure = error),
      }),
    );
  }

  /** Inverts every byte of a hard state slot. */
  corruptSlot(slot: number): void {
    const bytes = this.machine.disk.slotFiles.get('hard-state')?.bytes ?? new Uint8Array(0);
    const { slotBytes } = hardStateSlots;
    for (let offset = slot * slotBytes; offset < (slot + 1) * slotBytes; offset += 1)
      bytes[offset] = (bytes[offset] ?? 0) ^ 0xff;
  }

  async runFor(durationMs: number): Promise<void> {
    const { scheduler } = this.machine;
    await scheduler.run({ untilMs: scheduler.nowMs + durationMs, afterEvent: () => false });
  }
}
