/** Routes requests that concern one cluster, rather than the spans of all. `?cell=NAME` selects the cluster. */
import { badRequest } from '../../common/errors.ts';
import type { Cell, CellRequest } from '../cell.ts';
import type { MemberResponse } from '../member.ts';

/** Without `?cell=`, reads go to the first cell, and changes are rejected if there are several cells. */
export async function forwardToCell(cells: readonly Cell[], request: CellRequest): Promise<MemberResponse> {
  const name = new URL(request.path, 'http://gateway').searchParams.get('cell');
  const shouldUseFirstCell = name === null && (cells.length === 1 || request.kind === 'read');
  const cell = shouldUseFirstCell ? cells[0] : cells.find((candidate) => candidate.name === name);
  if (cell !== undefined) return cell.request(request);
  const names = cells.map((candidate) => candidate.name).join(', ');
  throw badRequest(
    `this request applies to a single cell: send it directly to a node, or add ?cell=NAME, where NAME is one of ${names}`,
  );
}
