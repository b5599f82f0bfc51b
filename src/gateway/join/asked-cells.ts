/**
 * One question of a client to all cells. Every cell must answer, or the client gets an error: an answer without a cell would
 * hide spans. Only a client that asks with `consistency=stale` gets what the other cells have, and the names of those that
 * are missing.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import { createHash } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { Readable } from 'node:stream';
import { buffer, text } from 'node:stream/consumers';
import { listSkippedFiles } from '../../common/archive-faults.ts';
import { type ErrorCode, errorCodes, toError, isErrorCode, QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { Clock } from '../../platform/clock.ts';
import type { Semaphore } from '../../platform/semaphore.ts';
import { asIndex, asNodeId, type Mode, type NodeId } from '../../raft/types.ts';
import type { Consistency, Freshness } from '../../service/consistency.ts';

/** A cell, as far as the joins need it: see `Cell`. */
export interface AskedCell {
  readonly name: string;
  readonly request: (asked: {
    readonly kind: 'read';
    readonly method: string;
    readonly path: string;
    readonly headers: Readonly<Record<string, string>>;
    readonly body: null;
    readonly signal?: AbortSignal;
  }) => Promise<{ readonly status: number; readonly headers: IncomingHttpHeaders; readonly body: Readable }>;
}

/** The client whose request is being answered. */
export interface AskingClient {
  /** Its credentials, which each cell checks. */
  readonly headers: Readonly<Record<string, string>>;
  /** Cells may be missing in the answer. */
  readonly takesPartial: boolean;
  /** Names of the cells that are. */
  readonly missing: Set<string>;
  /** The client has been told which cells are missing, so no other may be. */
  isTold: boolean;
  /** Ends all requests, for example because the client has left. */
  readonly signal: AbortSignal;
}

/** Of an error that is no JSON. */
const errorCharactersMax = 500;

const current = new AsyncLocalStorage<AskingClient>();

/** Calls `work`. All that it asks the cells, also later, is asked for this client. */
export const askingFor = (client: AskingClient, work: () => void): void => current.run(client, work);

/** Tells clients with other rights apart, without their credentials. */
export const markOf = (client: AskingClient | undefined = current.getStore()): string =>
  createHash('sha256')
    .update(JSON.stringify(client?.headers ?? {}))
    .digest('base64url');

export interface CellAnswer {
  readonly cell: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** null: the parameter is left out. */
export type Parameters = Readonly<Record<string, string | number | bigint | readonly string[] | null>>;

interface OpenOptions {
  readonly accept?: string;
  /** Ends the request. */
  readonly signal?: AbortSignal | undefined;
}

export interface AskOptions {
  /** Those that are not `gone`. */
  readonly cells: () => readonly AskedCell[];
  readonly clock: Clock;
  /** Who reads large traces waits for a turn here, so that the memory of the gateway has a bound. */
  readonly large: Semaphore;
  /** Absent: the one of `askingFor`. */
  readonly client?: AskingClient;
}

export class AskedCells {
  readonly #options: AskOptions;
  readonly #cells: readonly AskedCell[];
  readonly #consistency: Consistency | null;
  readonly #client: AskingClient | undefined;
  readonly #modes = new Set<Mode>();
  readonly #consistencies = new Set<Consistency>();
  readonly #unsettled = new Set<NodeId>();
  /** The turn of this question; null: it has no large answer so far. */
  #turn: Promise<() => void> | null = null;
  /** Requests whose answers are not read yet. */
  #pending = 0;
  #isReleased = false;

  /** `asked`: null leaves it to the mode of each cell. */
  constructor(options: AskOptions, asked: Consistency | null) {
    this.#options = options;
    this.#cells = options.cells();
    this.#client = options.client ?? current.getStore();
    // Some routes read again what a search has just found on the same node. Here, another node may answer, so it must not lag.
    this.#consistency = asked === 'stale' && !this.#takesPartial ? null : asked;
  }

  /** Asks, and does not hold the answers any longer than `look`. */
  static async during<Result>(
    options: AskOptions,
    asked: Consistency | null,
    look: (cells: AskedCells) => Promise<Result>,
  ): Promise<Result> {
    const cells = new AskedCells(options, asked);
    try {
      return await look(cells);
    } finally {
      cells.release();
    }
  }

  get #takesPartial(): boolean {
    return this.#client?.takesPartial === true && !this.#client.isTold;
  }

  get names(): string[] {
    return this.#cells.map(({ name }) => name);
  }

  /** What all answers so far have in common. */
  get freshness(): Freshness {
    return {
      // The cells have different logs.
      applied: asIndex(0),
      mode: this.#modes.has('ap') ? 'ap' : 'cp',
      consistency: this.#consistencies.has('stale') ? 'stale' : 'linearizable',
      undrainedMembers: [...this.#unsettled],
    };
  }

  /** The answers of all cells. `parametersFor` can leave a cell out with null. Rejects as `ask` does. */
  async all(
    path: string,
    parametersFor: (cell: string) => Parameters | null,
    accept = 'application/json',
  ): Promise<CellAnswer[]> {
    const answers = await Promise.all(
      this.names.map(async (cell) => {
        const parameters = parametersFor(cell);
        return parameters === null ? null : this.ask(cell, path, parameters, accept);
      }),
    );
    return answers.filter((answer) => answer !== null);
  }

  /** The JSON of all cells. */
  async json<Body>(path: string, parameters: Parameters): Promise<Body[]> {
    const answers = await this.all(path, () => parameters);
    return answers.map(({ body }) => JSON.parse(body.toString()) as Body);
  }

  /** The same. Nodes of earlier versions refuse what is `added` to the parameters, so they are asked without it. */
  async jsonWith<Body>(path: string, parameters: Parameters, added: Parameters): Promise<Body[]> {
    const answers = await Promise.all(
      this.names.map(async (cell) => {
        try {
          return await this.ask(cell, path, { ...parameters, ...added });
        } catch (error) {
          if (!(error instanceof QuorateError) || error.code !== 'bad-request') throw error;
          return this.ask(cell, path, parameters);
        }
      }),
    );
    return answers.filter((answer) => answer !== null).map(({ body }) => JSON.parse(body.toString()) as Body);
  }

  /** Begins to read the answer of a cell. Rejects with its error, and in any way if there is none. */
  async open(
    name: string,
    path: string,
    parameters: Parameters,
    { accept = 'application/json', signal = this.#client?.signal }: OpenOptions = {},
  ): Promise<{ readonly headers: IncomingHttpHeaders; readonly body: Readable }> {
    const cell = this.#cells.find((one) => one.name === name);
    if (cell === undefined) throw new QuorateError('unavailable', `there is no cell ${name} any more`);
    const { status, headers, body } = await cell.request({
      kind: 'read',
      method: 'GET',
      path: `${path}?${queryOf({ ...parameters, consistency: this.#consistency }).toString()}`,
      headers: { ...this.#client?.headers, accept },
      body: null,
      ...(signal === undefined ? {} : { signal }),
    });
    if (status !== 200) throw errorIn(name, status, await text(body));
    this.#note(headers);
    return { headers, body };
  }

  /**
   * The answer of one cell; null if it has nothing there, or if it does not answer and a partial answer will do. Rejects with
   * the error of the cell, and with `unavailable` if it does not answer.
   */
  async ask(
    name: string,
    path: string,
    parameters: Parameters,
    accept = 'application/json',
  ): Promise<CellAnswer | null> {
    const client = this.#client;
    if (client?.missing.has(name) === true) return null;
    if (this.#pending === 0) this.#isReleased = false;
    this.#pending += 1;
    try {
      const { headers, body } = await this.open(name, path, parameters, { accept });
      if (Number(headers['content-length'] ?? 0) > limits.largeLookupBytes) await this.#waitForTurn(body);
      return { cell: name, headers, body: await buffer(body) };
    } catch (thrown) {
      client?.signal.throwIfAborted();
      const error = toError(thrown);
      if (error instanceof QuorateError && error.code === 'not-found') return null;
      if (error instanceof QuorateError && !errorCodes[error.code].retryable) throw error;
      // The cell is up, and its error names the files.
      if (listSkippedFiles(error).length > 0) throw error;
      if (client === undefined || !this.#takesPartial || client.missing.size === this.#cells.length - 1)
        throw silentCell(name, error);
      client.missing.add(name);
      return null;
    } finally {
      this.#pending -= 1;
      this.#leaveTurn();
    }
  }

  /** Until then, the rest of `body` waits at the node. */
  async #waitForTurn(body: Readable): Promise<void> {
    const { clock, large } = this.#options;
    this.#turn ??= large.acquire(clock.monotonicMs() + limits.readDeadlineMs);
    try {
      await this.#turn;
    } catch (error) {
      body.destroy();
      throw error;
    }
  }

  /** To be called when its answers are no longer held. */
  release(): void {
    this.#isReleased = true;
    this.#leaveTurn();
  }

  /** After an error, the answers of other cells can still come in, and take a turn. */
  #leaveTurn(): void {
    if (!this.#isReleased || this.#pending > 0) return;
    void this.#turn?.then(
      (leave) => leave(),
      () => undefined,
    );
    this.#turn = null;
  }

  #note(headers: IncomingHttpHeaders): void {
    const mode = headers['quorate-mode'];
    const consistency = headers['quorate-consistency'];
    const unsettled = headers['quorate-unsettled'];
    if (mode === 'ap' || mode === 'cp') this.#modes.add(mode);
    if (consistency === 'stale' || consistency === 'linearizable') this.#consistencies.add(consistency);
    if (typeof unsettled === 'string') for (const id of unsettled.split(', ')) this.#unsettled.add(asNodeId(id));
  }
}

function queryOf(parameters: Parameters): URLSearchParams {
  const given = Object.entries(parameters).flatMap(([name, value]) =>
    [value ?? []].flat().map((one): [string, string] => [name, String(one)]),
  );
  return new URLSearchParams(given);
}

/** The error that a cell answered: as JSON, or as text where an API has it so. */
export function errorIn(cell: string, status: number, body: string): QuorateError {
  const { code, message = body.slice(0, errorCharactersMax), ...details } = errorFields(body);
  const known = typeof code === 'string' && isErrorCode(code) ? code : codeOf(status);
  return new QuorateError(known, typeof message === 'string' && message !== '' ? message : `${cell} gave no reason`, {
    details,
  });
}

const codeOf = (status: number): ErrorCode =>
  Object.keys(errorCodes)
    .filter(isErrorCode)
    .find((code) => errorCodes[code].http === status && errorCodes[code].http < 500) ?? 'unavailable';

function errorFields(body: string): Readonly<Record<string, unknown>> {
  try {
    const { error } = JSON.parse(body) as { readonly error?: Readonly<Record<string, unknown>> };
    return error ?? {};
  } catch {
    return {};
  }
}

export const silentCell = (cell: string, { message }: Error): QuorateError =>
  new QuorateError(
    'unavailable',
    `cell ${cell} does not answer, and may have a part of what you ask for: retry, or ask with consistency=stale for what the other cells have (${message})`,
  );

/** Formats a time as a parameter. Nanoseconds are recognized by having 17 digits or more. */
export const timeText = (ns: bigint): string => String(ns).padStart(17, '0');
