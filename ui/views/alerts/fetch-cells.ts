/** Rules are evaluated per cell, so a request through a gateway is repeated for each cell. */
import type { AlertsResponse } from '../../../src/common/alert-types.ts';
import { buildRequestPath, getErrorMessage, type QueryParameters, sendRequest } from '../../api.ts';

export interface CellIdentity {
  /** The value of the `cell` parameter. Null for the first cell. */
  readonly cell: string | null;
  /** Null if there is only one cell. */
  readonly cellLabel: string | null;
}

export interface CellResponses<Body> {
  readonly responses: readonly (CellIdentity & { readonly body: Body })[];
  /** A message for each cell that failed. */
  readonly failures: readonly string[];
}

/** Throws if the first cell fails, because only its response lists the others. */
export async function fetchFromCells<Body>(
  path: string,
  parameters: QueryParameters,
  fetchPath: (path: string) => Promise<{ readonly body: Body; readonly headers: Headers }>,
): Promise<CellResponses<Body>> {
  const send = (cell: string | null) => fetchPath(buildRequestPath(path, { ...parameters, cell }));
  const { headers, body } = await send(null);
  const cells = headers.get('quorate-skipped-cells')?.split(', ') ?? [];
  const failures: string[] = [];
  const others = await Promise.all(
    cells.map(async (cell) => {
      try {
        return [{ cell, cellLabel: `Cell ${cell}`, body: (await send(cell)).body }];
      } catch (error) {
        failures.push(`Cell ${cell} is not included: ${getErrorMessage(error)}`);
        return [];
      }
    }),
  );
  const first = { cell: null, cellLabel: cells.length === 0 ? null : 'First cell', body };
  return { responses: [first, ...others.flat()], failures };
}

export const fetchAlertRules = (signal: AbortSignal): Promise<CellResponses<AlertsResponse>> =>
  fetchFromCells('/api/v1/alerts', {}, async (path) => {
    const response = await sendRequest(path, { signal });
    return { headers: response.headers, body: (await response.json()) as AlertsResponse };
  });
