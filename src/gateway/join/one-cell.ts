/** Requests that are about one cluster, and not about the spans of all: `?cell=NAME` says which. */
import { badRequest } from '../../common/errors.ts';
import type { Cell, CellRequest } from '../cell.ts';
import type { MemberAnswer } from '../member.ts';

/** Without a name, the first cell answers. A change needs a name if there are several. */
export async function askOneCell(cells: readonly Cell[], request: CellRequest): Promise<MemberAnswer> {
  const name = new URL(request.path, 'http://gateway').searchParams.get('cell');
  const isAny = name === null && (cells.length === 1 || request.kind === 'read');
  const cell = isAny ? cells[0] : cells.find((one) => one.name === name);
  if (cell !== undefined) return cell.request(request);
  const names = cells.map((one) => one.name).join(', ');
  throw badRequest(
    `this gateway has several clusters: ask a node of the one that you mean, or add ?cell=NAME, where NAME is one of ${names}`,
  );
}
