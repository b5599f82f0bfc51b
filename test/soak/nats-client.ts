/** Publishes exports to NATS, and checks the events that the cluster publishes there. */
import { jetstream, jetstreamManager, type JetStreamManager, RetentionPolicy } from '@nats-io/jetstream';
import { connect, type NatsConnection } from 'nats';
import type { AlertTransition } from '../../src/common/alert-types.ts';
import { defaultTenant } from '../../src/common/tenants.ts';
import { nsPerMinute } from '../../src/common/units.ts';
import { natsSubjects, rethrowAsTransient, retry, TransientError } from './deployment.ts';
import type { SoakRun } from './run.ts';

interface AlertEventData {
  readonly index: number;
  readonly transitions: readonly AlertTransition[];
}

interface BlockEventData {
  readonly index: number;
  readonly traceIds: readonly string[];
  readonly tenants?: readonly { readonly tenant: string; readonly traceIds: readonly string[] }[];
}

function recordTransitions(run: SoakRun, { index, transitions }: AlertEventData, timeMs: number): void {
  run.deployment.log(`alert event ${index}: ${JSON.stringify(transitions)}`);
  for (const transition of transitions) {
    run.alerts.record(transition, timeMs);
    if (transition.state !== 'gap') run.count(`${transition.state} transitions`);
  }
}

export class NatsClient {
  /** The log index of the newest event that listed stored traces. */
  lastBlockIndex = 0;
  readonly #connection: NatsConnection;
  readonly #manager: JetStreamManager;
  #lastSequence = 0;
  #lastIndex = 0;

  private constructor(connection: NatsConnection, manager: JetStreamManager) {
    this.#connection = connection;
    this.#manager = manager;
  }

  /** Connects, and creates both streams. */
  static async connect(address: string): Promise<NatsClient> {
    const connection = await connect({ servers: address, maxReconnectAttempts: -1, reconnectTimeWait: 500 });
    const manager = await jetstreamManager(connection);
    await manager.streams.add({ name: 'SPANS', subjects: [natsSubjects.spans], retention: RetentionPolicy.Workqueue });
    await manager.streams.add({ name: 'EVENTS', subjects: [natsSubjects.events], max_age: Number(10n * nsPerMinute) });
    return new NatsClient(connection, manager);
  }

  async publishExport(body: Buffer): Promise<void> {
    await retry('publishing to NATS', () =>
      jetstream(this.#connection).publish(natsSubjects.spans, body).catch(rethrowAsTransient),
    );
  }

  /** Returns the number of exports that the cluster has yet to acknowledge to NATS. */
  async countQueuedExports(): Promise<number> {
    const consumers = await this.#manager.consumers.list('SPANS').next().catch(rethrowAsTransient);
    return consumers.reduce((sum, consumer) => sum + consumer.num_pending + consumer.num_ack_pending, 0);
  }

  /** Reads the new events, which must be in log order and without duplicates. Calls must not overlap. */
  async readEvents(run: SoakRun): Promise<void> {
    const { streams } = this.#manager;
    await retry('reading events from NATS', async () => {
      const { state } = await streams.info('EVENTS').catch(rethrowAsTransient);
      for (let seq = this.#lastSequence + 1; seq <= state.last_seq; seq += 1) {
        const message = await streams.getMessage('EVENTS', { seq }).catch(rethrowAsTransient);
        if (message === null) throw new TransientError(`message ${seq} is not in the stream`);
        const { time, data } = message.json<{ time: string; data: AlertEventData | BlockEventData }>();
        if (data.index <= this.#lastIndex)
          throw new Error(`the NATS event of entry ${data.index} follows that of entry ${this.#lastIndex}`);
        if ('transitions' in data) recordTransitions(run, data, Date.parse(time));
        else {
          for (const part of data.tenants ?? [{ tenant: defaultTenant, traceIds: data.traceIds }])
            for (const traceId of part.traceIds) run.oracle.recordEvent(part.tenant, traceId);
          this.lastBlockIndex = data.index;
        }
        [this.#lastSequence, this.#lastIndex] = [seq, data.index];
        run.count('NATS events');
      }
    });
  }
}
