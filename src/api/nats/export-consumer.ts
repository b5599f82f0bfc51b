/**
 * Takes exports from a JetStream stream, as the Collector's NATS exporter sends them. A message is acknowledged once its spans are
 * stored, so the stream keeps what comes while the cluster takes no spans. All nodes share one consumer.
 */
import { AckPolicy, jetstream, jetstreamManager, type JsMsg } from '@nats-io/jetstream';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import type { Events } from '../../service/events.ts';
import type { Intake } from '../otlp/intake.ts';
import { Broker, type BrokerOptions, streamOf } from './broker.ts';
import { addConsumer, consumerOf } from './own-consumer.ts';

export interface ConsumerOptions extends BrokerOptions {
  readonly events: Pick<Events, 'ancestors' | 'epoch'>;
  readonly intake: Pick<Intake, 'ingest'>;
  readonly subject: string;
}

/** Messages that this node works on at a time. Together they can share a block. */
const atOnce = 16;
/** Messages that all nodes together have and did not acknowledge yet. */
const pendingMax = 256;
/** A message that is not acknowledged after this time goes to another node. */
const ackWaitMs = 30_000;
const retryMs = 1_000;

export class ExportConsumer {
  readonly #options: ConsumerOptions;
  readonly #broker: Broker;
  readonly #alive = new Set<string>();

  constructor(options: ConsumerOptions) {
    this.#options = options;
    this.#broker = new Broker(options);
    this.#broker.begin('no exports are taken from NATS', () => this.#consume());
  }

  async #consume(): Promise<void> {
    const { events, subject } = this.#options;
    const connection = await this.#broker.connect();
    const manager = await jetstreamManager(connection);
    const stream = await streamOf(manager, subject);
    // A cluster that was restored lacks what it had taken since the backup, so it begins again. No span is shown twice.
    const name = consumerOf(events.epoch);
    await addConsumer(
      manager,
      stream,
      { ...this.#options, alive: this.#alive },
      {
        durable_name: name,
        ack_policy: AckPolicy.Explicit,
        ack_wait: ackWaitMs * 1e6,
        max_ack_pending: pendingMax,
        filter_subject: subject,
      },
    );
    const consumer = await jetstream(connection).consumers.get(stream, name);
    this.#broker.works('exports are taken from NATS again');
    while (!this.#broker.isClosed) {
      const messages = await consumer.fetch({ max_messages: atOnce, expires: retryMs });
      const stored: Promise<void>[] = [];
      for await (const message of messages) stored.push(this.#store(message));
      await Promise.all(stored);
    }
  }

  async #store(message: JsMsg): Promise<void> {
    const { data, seq } = message;
    const isJson = data[0] === '{'.charCodeAt(0);
    try {
      await this.#options.intake.ingest({
        protocol: 'nats',
        encoding: isJson ? 'json' : 'protobuf',
        body: { source: oneChunk(data), coding: null, declaredBytes: data.length },
        client: { address: 'NATS', userAgent: undefined },
        principal: { quota: null },
      });
      message.ack();
    } catch (error) {
      if (error instanceof QuorateError && !errorCodes[error.code].retryable) {
        this.#options.logger.warn(
          { message: seq, why: error.message },
          'a message from NATS is no export, and was left out: correct the sender',
        );
        message.term(error.message);
      } else message.nak(retryMs);
    }
  }

  close(): Promise<void> {
    return this.#broker.close();
  }
}

async function* oneChunk(bytes: Uint8Array): AsyncGenerator<Uint8Array, void, void> {
  yield bytes;
}
