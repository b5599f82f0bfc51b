/**
 * Ingests exports from a JetStream stream, as the Collector's NATS exporter publishes them. A message is acknowledged
 * only after its spans are stored, so the stream buffers exports while the cluster is unavailable. All nodes share one
 * consumer.
 */
import { AckPolicy, jetstream, jetstreamManager, type JsMsg } from '@nats-io/jetstream';
import { errorCodes, QuorateError } from '../../common/errors.ts';
import type { EventFeed } from '../../service/events.ts';
import type { IngestPipeline } from '../otlp/ingest-pipeline.ts';
import { NatsBroker, type NatsBrokerOptions, findStream } from './broker.ts';
import { ensureConsumer, getConsumerName } from './cluster-consumer.ts';

export interface ConsumerOptions extends NatsBrokerOptions {
  readonly events: Pick<EventFeed, 'listAncestors' | 'epoch'>;
  readonly ingestPipeline: Pick<IngestPipeline, 'ingest'>;
  readonly subject: string;
}

/** Number of messages that this node processes concurrently, which lets them share a block. */
const batchSize = 16;
/** Maximum number of unacknowledged messages across all nodes. */
const maxAckPending = 256;
/** A message that is not acknowledged within this time is redelivered. */
const ackWaitMs = 30_000;
const retryDelayMs = 1_000;

export class ExportConsumer {
  readonly #options: ConsumerOptions;
  readonly #broker: NatsBroker;
  readonly #activeConsumers = new Set<string>();

  constructor(options: ConsumerOptions) {
    this.#options = options;
    this.#broker = new NatsBroker(options);
    this.#broker.start('failed to consume exports from NATS', () => this.#consume());
  }

  async #consume(): Promise<void> {
    const { events, subject } = this.#options;
    const connection = await this.#broker.connect();
    const manager = await jetstreamManager(connection);
    const stream = await findStream(manager, subject);
    // A restored cluster lacks the exports that arrived after its backup, so it reads the stream again with a new
    // consumer. Spans that it stores twice are deduplicated on read.
    const name = getConsumerName(events.epoch);
    await ensureConsumer(
      manager,
      stream,
      { ...this.#options, activeConsumers: this.#activeConsumers },
      {
        durable_name: name,
        ack_policy: AckPolicy.Explicit,
        ack_wait: ackWaitMs * 1e6,
        max_ack_pending: maxAckPending,
        filter_subject: subject,
      },
    );
    const consumer = await jetstream(connection).consumers.get(stream, name);
    this.#broker.logRecovery('resumed consuming exports from NATS');
    while (!this.#broker.isClosed) {
      const messages = await consumer.fetch({ max_messages: batchSize, expires: retryDelayMs });
      const pendingWrites: Promise<void>[] = [];
      for await (const message of messages) pendingWrites.push(this.#ingestMessage(message));
      await Promise.all(pendingWrites);
    }
  }

  async #ingestMessage(message: JsMsg): Promise<void> {
    const { data, seq } = message;
    const isJson = data[0] === '{'.charCodeAt(0);
    try {
      await this.#options.ingestPipeline.ingest({
        protocol: 'nats',
        encoding: isJson ? 'json' : 'protobuf',
        body: { source: toSingleChunk(data), coding: null, declaredBytes: data.length },
        client: { address: 'NATS', userAgent: undefined },
        principal: { quota: null },
      });
      message.ack();
    } catch (error) {
      if (error instanceof QuorateError && !errorCodes[error.code].retryable) {
        this.#options.logger.warn(
          { message: seq, why: error.message },
          'dropped NATS message that is not a valid export',
        );
        message.term(error.message);
      } else message.nak(retryDelayMs);
    }
  }

  close(): Promise<void> {
    return this.#broker.close();
  }
}

async function* toSingleChunk(bytes: Uint8Array): AsyncGenerator<Uint8Array, void, void> {
  yield bytes;
}
