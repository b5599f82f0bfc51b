/**
 * Sends administrative requests (holds, deletions, proofs) to every cell, with the client's credentials. An operation
 * that misses a cell fails, and its error names that cell.
 */
import { type ErrorCode, errorCodes, toError, QuorateError } from '../../common/errors.ts';
import type { Cell } from '../cell.ts';
import { type UpstreamHeaders, withTenant } from '../credentials.ts';
import { CellClient } from './cell-client.ts';

export interface CellDirectory {
  readonly all: readonly Pick<Cell, 'name' | 'state' | 'request'>[];
  /** Names of the cells in the state `gone`. */
  readonly goneCellNames: readonly string[];
}

export interface CellResult<Value> {
  readonly cell: CellClient;
  readonly value: Value;
}

export interface CellFailure {
  readonly cell: string;
  readonly error: QuorateError;
}

export interface CellOutcomes<Value> {
  readonly results: readonly CellResult<Value>[];
  readonly failures: readonly CellFailure[];
}

/** Administers the cells that existed when one client request arrived. */
export class CellAdmin {
  readonly cells: readonly CellClient[];
  readonly #directory: CellDirectory;
  readonly #goneCellNames: readonly string[];
  readonly #credentials: UpstreamHeaders;

  constructor(directory: CellDirectory, credentials: UpstreamHeaders) {
    this.cells = directory.all.map((cell) => new CellClient(cell, credentials));
    this.#directory = directory;
    this.#goneCellNames = directory.goneCellNames;
    this.#credentials = credentials;
  }

  /** One failure for each cell that is in the state `gone`, or was added after the request arrived. */
  get skippedCellFailures(): CellFailure[] {
    const addedCells = this.#directory.all.filter(({ name }) => !this.cells.some((cell) => cell.name === name));
    return [
      ...this.#goneCellNames.map((cell) => ({ cell, error: new QuorateError('conflict', goneMessage) })),
      ...addedCells.map(({ name }) => ({ cell: name, error: new QuorateError('unavailable', addedMessage) })),
    ];
  }

  /** Only for clients that may act on the whole cluster. The cells check their access to this tenant. */
  selectTenant(tenant: string): CellAdmin {
    return new CellAdmin(this.#directory, withTenant(this.#credentials, tenant));
  }

  /** Runs `operation` on the cells concurrently, and waits for all of them. */
  async runOnCells<Value>(
    operation: (cell: CellClient) => Promise<Value>,
    cells: readonly CellClient[] = this.cells,
  ): Promise<CellOutcomes<Value>> {
    const outcomes = await Promise.all(
      cells.map((cell) =>
        operation(cell).then(
          (value): CellResult<Value> => ({ cell, value }),
          (error: unknown) => toCellFailure(cell, error),
        ),
      ),
    );
    return {
      results: outcomes.filter((outcome) => 'value' in outcome),
      failures: outcomes.filter((outcome) => 'error' in outcome),
    };
  }

  /** Like `runOnCells`, but rejects with `errorSummary` if any cell fails. */
  async runOnAllOrThrow<Value>(
    errorSummary: string,
    operation: (cell: CellClient) => Promise<Value>,
  ): Promise<readonly CellResult<Value>[]> {
    const { results, failures } = await this.runOnCells(operation);
    if (failures.length > 0) throw createCellsError(errorSummary, failures);
    return results;
  }
}

const addedMessage = 'it was added while this request was in progress: repeat the request';
const goneMessage =
  'its state is "gone", so it was skipped: set it to "read", or remove it from the cells file if its disks and archive no longer exist';

/** An error without a code comes from the connection or from a truncated response. */
export function toCellFailure({ name }: Pick<CellClient, 'name'>, thrown: unknown): CellFailure {
  const error = thrown instanceof QuorateError ? thrown : new QuorateError('unavailable', toError(thrown).message);
  return { cell: name, error };
}

/** `failures` must not be empty. `details` are added to the response, for example the results of the other cells. */
export function createCellsError(
  errorSummary: string,
  failures: readonly CellFailure[],
  details: Readonly<Record<string, unknown>> = {},
): QuorateError {
  const cells = failures.map(({ cell, error: { code, message } }) => ({ cell, code, message }));
  const reasons = [...Map.groupBy(cells, ({ message }) => message)].map(
    ([message, group]) => `${formatCells(group.map(({ cell }) => cell))}: ${message}`,
  );
  return new QuorateError(selectErrorCode(cells.map(({ code }) => code)), `${errorSummary} (${reasons.join('; ')})`, {
    details: { ...details, cells },
  });
}

/**
 * Client errors take precedence, because the client must fix those first. Otherwise a retry is worthwhile if any cell
 * may recover.
 */
function selectErrorCode(codes: readonly ErrorCode[]): ErrorCode {
  const clientError = codes.find(
    (code) => code === 'unauthenticated' || code === 'forbidden' || code === 'bad-request',
  );
  if (clientError !== undefined) return clientError;
  if (codes.some((code) => errorCodes[code].retryable)) return 'unavailable';
  // Do not return 404, which would mean that no cell has the resource.
  return codes.find((code) => code !== 'not-found') ?? 'conflict';
}

/** For example `cell a` or `cells a, b`. */
export const formatCells = (names: readonly string[]): string =>
  `${names.length === 1 ? 'cell' : 'cells'} ${names.join(', ')}`;
