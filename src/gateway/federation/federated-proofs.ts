/**
 * Checkpoints and proofs across cells. Each cell has its own hash chain, so a checkpoint has one line per cell, and a
 * proof is the concatenation of the proofs of all cells that store the trace.
 */
import { QuorateError } from '../../common/errors.ts';
import { type CellAdmin, type CellFailure, createCellsError } from './cell-admin.ts';
import { addCellToFaults } from './trace-pages.ts';
import type { ApiResponse } from '../../api/v1/client-types.ts';

type FederatedCheckpoint = Required<Pick<ApiResponse<'getCheckpoint'>, 'checkpoint' | 'cellsWithoutProofs'>>;

type Proof = Pick<
  ApiResponse<'proveTrace'>,
  'proof' | 'unproven' | 'unprovenRecords' | 'provableFromMs' | 'skippedFiles'
>;

interface FederatedProof extends Proof {
  /** The cells that store the trace. */
  readonly cells: readonly (Pick<Proof, 'unproven' | 'unprovenRecords' | 'provableFromMs'> & {
    readonly cell: string;
  })[];
}

const isNotFound = ({ error }: CellFailure): boolean => error.code === 'not-found';

export async function createCheckpoint(admin: CellAdmin): Promise<FederatedCheckpoint> {
  const { results, failures } = await admin.runOnCells((cell) =>
    cell.requestJson<Pick<FederatedCheckpoint, 'checkpoint'>>({ path: '/api/v1/cluster/checkpoint' }),
  );
  const checkpoint = results.map(({ value }) => value.checkpoint).join('\n');
  const allFailures = [...failures.filter((failure) => !isNotFound(failure)), ...admin.skippedCellFailures];
  // Include the lines of the cells that responded in the error, because they are valid and useful to an auditor.
  if (allFailures.length > 0) throw createCellsError('the checkpoint is incomplete', allFailures, { checkpoint });
  if (results.length === 0)
    throw new QuorateError(
      'not-found',
      'no cell has an archive file with proofs yet: start all nodes with --archive and --archive-proofs, and wait for the next file',
    );
  return { checkpoint, cellsWithoutProofs: failures.map(({ cell }) => cell) };
}

export async function proveTrace(admin: CellAdmin, traceId: string, signal: AbortSignal): Promise<FederatedProof> {
  const { results, failures } = await admin.runOnCells((cell) =>
    cell.requestJson<Proof>({ path: `/api/v1/cluster/proofs/${traceId}`, signal }),
  );
  const allFailures = [...failures.filter((failure) => !isNotFound(failure)), ...admin.skippedCellFailures];
  if (allFailures.length > 0) throw createCellsError(`a proof of trace ${traceId} could omit spans`, allFailures);
  if (results.length === 0)
    throw new QuorateError(
      'not-found',
      `trace ${traceId} was not found in any cell: the ID may be wrong, or the trace may have expired or been deleted`,
    );
  const proofs = results.flatMap(({ value }) => value.proof ?? []);
  const cells = results.map(({ cell, value: { unproven, unprovenRecords = 0, provableFromMs } }) => ({
    cell: cell.name,
    unproven,
    ...(unprovenRecords > 0 && { unprovenRecords }),
    provableFromMs,
  }));
  const skippedFiles = results.flatMap(({ cell, value }) => addCellToFaults(cell.name, value.skippedFiles ?? []));
  const incompleteCells = cells.filter(({ unproven, unprovenRecords = 0 }) => unproven + unprovenRecords > 0);
  const unprovenRecordCount = cells.reduce((sum, { unprovenRecords = 0 }) => sum + unprovenRecords, 0);
  const provableTimesMs = (incompleteCells.length > 0 ? incompleteCells : cells).map(
    ({ provableFromMs }) => provableFromMs,
  );
  return {
    proof: proofs.length === 0 ? null : proofs.join(''),
    unproven: cells.reduce((sum, { unproven }) => sum + unproven, 0),
    ...(unprovenRecordCount > 0 && { unprovenRecords: unprovenRecordCount }),
    provableFromMs: provableTimesMs.every((time) => time !== null) ? Math.max(...provableTimesMs) : null,
    ...(skippedFiles.length > 0 && { skippedFiles }),
    cells,
  };
}
