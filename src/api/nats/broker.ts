/** The connection to NATS, and a retry loop that restarts a task for as long as the node runs. */
import { readFile } from 'node:fs/promises';
import { JetStreamApiCodes, JetStreamApiError, type JetStreamManager } from '@nats-io/jetstream';
import { type Authenticator, AuthorizationError, connect, type NatsConnection } from 'nats';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { quoteForShell } from '../../common/shell-words.ts';
import type { Clock } from '../../platform/clock.ts';
import { decodeTextFile } from '../../platform/text-file.ts';
import { Sleeper } from '../../platform/timers.ts';
import { parseNatsCredentials } from './credentials.ts';

export interface NatsBrokerOptions {
  readonly connectionConfig: {
    /** Addresses in the form `host:port`. */
    readonly servers: readonly string[];
    readonly isTls: boolean;
    /** Path of the credentials file, or null if the server needs none. */
    readonly credentials: string | null;
  };
  readonly clock: Clock;
  readonly logger: Logger;
}

const connectTimeoutMs = 5_000;
const retryDelayMs = 1_000;

export class NatsBroker {
  readonly #options: NatsBrokerOptions;
  readonly #sleeper: Sleeper;
  #connection: NatsConnection | null = null;
  #lastError: string | null = null;
  #runLoop: Promise<void> = Promise.resolve();
  isClosed = false;

  constructor(options: NatsBrokerOptions) {
    this.#options = options;
    this.#sleeper = new Sleeper(options.clock);
  }

  /** Runs `task`, and restarts it whenever it returns or fails. A failure is logged with `failureMessage`. */
  start(failureMessage: string, task: () => Promise<void>): void {
    this.#runLoop = this.#run(failureMessage, task);
  }

  async #run(failureMessage: string, task: () => Promise<void>): Promise<void> {
    while (!this.isClosed) {
      try {
        await task();
      } catch (error) {
        this.#logFailure(failureMessage, toError(error).message);
      }
      if (!this.isClosed) await this.#sleeper.sleep(retryDelayMs);
    }
  }

  #logFailure(failureMessage: string, reason: string): void {
    if (this.isClosed || this.#lastError === reason) return;
    this.#lastError = reason;
    this.#options.logger.warn({ why: reason }, `${failureMessage}; retrying`);
  }

  /** Logs `message` if a failure was logged before, and clears that failure. */
  logRecovery(message: string): void {
    if (this.#lastError !== null) this.#options.logger.info({}, message);
    this.#lastError = null;
  }

  /** Returns the current connection unless it is closed. The client library reconnects automatically. */
  async connect(): Promise<NatsConnection> {
    if (this.#connection !== null && !this.#connection.isClosed()) return this.#connection;
    const { servers, isTls, credentials: credentialsPath } = this.#options.connectionConfig;
    const authenticator = credentialsPath === null ? {} : { authenticator: await readCredentials(credentialsPath) };
    this.#connection = await connect({
      ...authenticator,
      servers: [...servers],
      name: 'quorate',
      timeout: connectTimeoutMs,
      maxReconnectAttempts: -1,
      ...(isTls ? { tls: {} } : {}),
    }).catch((error: unknown) => {
      if (!(error instanceof AuthorizationError)) throw error;
      const hint =
        credentialsPath === null
          ? 'put USER:PASSWORD in a file, and pass it with --nats-credentials FILE'
          : `check the --nats-credentials file ${credentialsPath}`;
      throw new Error(`NATS authentication failed (${error.message}): ${hint}`, { cause: error });
    });
    return this.#connection;
  }

  /** Resolves after `ms`, or when the broker is closed. */
  sleep(ms: number): Promise<void> {
    return this.#sleeper.sleep(ms);
  }

  async close(): Promise<void> {
    this.isClosed = true;
    this.#sleeper.wake();
    // Closing the connection aborts pending requests. Close again afterward, in case the task was still connecting.
    await this.#connection?.close();
    await this.#runLoop;
    await this.#connection?.close();
  }
}

async function readCredentials(path: string): Promise<Authenticator> {
  try {
    return parseNatsCredentials(decodeTextFile(await readFile(path)));
  } catch (error) {
    throw new Error(`failed to load the --nats-credentials file ${path}: ${toError(error).message}`, { cause: error });
  }
}

/** Returns the name of the stream that captures `subject`. */
export async function findStream(manager: JetStreamManager, subject: string): Promise<string> {
  try {
    return await manager.streams.find(subject);
  } catch (error) {
    if (!(error instanceof JetStreamApiError) || error.code !== JetStreamApiCodes.StreamNotFound) throw error;
    throw new Error(
      `no stream captures subject ${subject}: create one, for example with \`nats stream add --subjects ${quoteForShell(subject)}\``,
      { cause: error },
    );
  }
}
