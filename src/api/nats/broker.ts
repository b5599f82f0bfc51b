/** The connection to NATS. Whoever uses it works in rounds: a round that fails begins again, for as long as the node runs. */
import { readFile } from 'node:fs/promises';
import { JetStreamApiCodes, JetStreamApiError, type JetStreamManager } from '@nats-io/jetstream';
import { type Authenticator, AuthorizationError, connect, type NatsConnection } from 'nats';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import type { Clock } from '../../platform/clock.ts';
import { decodeTextFile } from '../../platform/text-file.ts';
import { Sleeper } from '../../platform/timers.ts';
import { authenticatorOf } from './credentials.ts';

export interface BrokerOptions {
  readonly access: {
    /** Each as `host:port`. */
    readonly servers: readonly string[];
    readonly isTls: boolean;
    /** Path of a credentials file; null: none is needed. */
    readonly credentials: string | null;
  };
  readonly clock: Clock;
  readonly logger: Logger;
}

const connectTimeoutMs = 5_000;
const retryMs = 1_000;

export class Broker {
  readonly #options: BrokerOptions;
  readonly #pause: Sleeper;
  #connection: NatsConnection | null = null;
  #failure: string | null = null;
  #running: Promise<void> = Promise.resolve();
  isClosed = false;

  constructor(options: BrokerOptions) {
    this.#options = options;
    this.#pause = new Sleeper(options.clock);
  }

  /** Calls `round` again whenever it ends or fails. `what` is what does not work then, for the log. */
  begin(what: string, round: () => Promise<void>): void {
    this.#running = this.#run(what, round);
  }

  async #run(what: string, round: () => Promise<void>): Promise<void> {
    while (!this.isClosed) {
      try {
        await round();
      } catch (error) {
        this.#failed(what, toError(error).message);
      }
      if (!this.isClosed) await this.#pause.sleep(retryMs);
    }
  }

  #failed(what: string, why: string): void {
    if (this.isClosed || this.#failure === why) return;
    this.#failure = why;
    this.#options.logger.warn({ why }, `${what}. This node tries again by itself`);
  }

  /** Ends the trouble that was logged before, if there was any. */
  works(message: string): void {
    if (this.#failure !== null) this.#options.logger.info({}, message);
    this.#failure = null;
  }

  /** A new connection only if the last one was given up: the client connects again by itself. */
  async connect(): Promise<NatsConnection> {
    if (this.#connection !== null && !this.#connection.isClosed()) return this.#connection;
    const { servers, isTls, credentials } = this.#options.access;
    const authenticator = credentials === null ? {} : { authenticator: await readCredentials(credentials) };
    this.#connection = await connect({
      ...authenticator,
      servers: [...servers],
      name: 'quorate',
      timeout: connectTimeoutMs,
      maxReconnectAttempts: -1,
      ...(isTls ? { tls: {} } : {}),
    }).catch((error: unknown) => {
      if (!(error instanceof AuthorizationError)) throw error;
      const cure =
        credentials === null
          ? 'write USER:PASSWORD into a file, and give it with --nats-credentials FILE'
          : `correct ${credentials}, the file of --nats-credentials`;
      throw new Error(`NATS does not let this node in (${error.message}): ${cure}`, { cause: error });
    });
    return this.#connection;
  }

  /** Resolves after `ms`, or when the broker is closed. */
  rest(ms: number): Promise<void> {
    return this.#pause.sleep(ms);
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.#pause.wake();
    // It ends what waits for an answer. A connection that was only being made then is closed afterwards.
    await this.#connection?.close();
    await this.#running;
    await this.#connection?.close();
  }
}

async function readCredentials(file: string): Promise<Authenticator> {
  try {
    return authenticatorOf(decodeTextFile(await readFile(file)));
  } catch (error) {
    throw new Error(`the file of --nats-credentials cannot be used (${file}): ${toError(error).message}`, {
      cause: error,
    });
  }
}

/** The name of the stream that takes a subject. */
export async function streamOf(manager: JetStreamManager, subject: string): Promise<string> {
  try {
    return await manager.streams.find(subject);
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamNotFound) throw error;
    throw new Error(
      `no stream takes ${subject}: make one, for example with \`nats stream add --subjects ${subject}\``,
      {
        cause: error,
      },
    );
  }
}
