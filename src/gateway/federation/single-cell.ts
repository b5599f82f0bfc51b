/** Forwards requests that apply to a single cell, which `?cell=NAME` selects. */
import { routes } from '../../api/v1/routes.ts';
import { badRequest } from '../../common/errors.ts';
import type { CellRequest } from '../cell.ts';
import type { CellPool } from '../cells.ts';
import type { MemberResponse } from '../member.ts';

/** The routes whose response lists the other cells, so that a client does not mistake one cell for all of them. */
const pathsReportingSkippedCells: ReadonlySet<string> = new Set(
  [
    routes.getClusterStatus,
    routes.downloadLog,
    routes.downloadTombstones,
    routes.previewArchiveTakeOver,
    routes.listAlerts,
    routes.getAlertHistory,
    routes.getAlertSummary,
    routes.testAlerts,
  ].map(({ path }) => path),
);

/** Without `?cell=`, reads go to the first cell, and writes are rejected if there are several cells. */
export async function forwardToCell(pool: CellPool, request: CellRequest): Promise<MemberResponse> {
  const { all: cells, goneCellNames } = pool;
  const { pathname, searchParams } = new URL(request.path, 'http://gateway');
  const name = searchParams.get('cell');
  const shouldUseFirstCell = name === null && (cells.length === 1 || request.kind === 'read');
  const cell = shouldUseFirstCell ? cells[0] : cells.find((candidate) => candidate.name === name);
  if (cell !== undefined) {
    const response = await cell.request(request);
    const skippedNames = name === null ? [...cells.slice(1).map((other) => other.name), ...goneCellNames] : [];
    if (skippedNames.length === 0 || !pathsReportingSkippedCells.has(pathname)) return response;
    return { ...response, headers: { ...response.headers, 'quorate-skipped-cells': skippedNames.join(', ') } };
  }
  const names = cells.map((candidate) => candidate.name).join(', ');
  if (name !== null) throw badRequest(`no active cell is named ${JSON.stringify(name)}: use one of ${names}`);
  throw badRequest(
    `this request applies to a single cell: send it directly to a node, or add ?cell=NAME, where NAME is one of ${names}`,
  );
}
