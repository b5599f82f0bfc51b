/**
 * Where a listener stands in the logs of all cells, as one id: `a:687f40c2-12,b:03bd91aa-7`. A cell that is not in it is new, and
 * the listener has none of its events yet.
 */
import { badRequest, QuorateError } from '../../common/errors.ts';

/** By cell: the id of the last event that the listener has. */
export type Places = ReadonlyMap<string, string>;

/** null: the listener begins with what comes from now on. Throws `bad-request`. */
export function placesIn(after: string | string[] | undefined, cells: readonly string[]): Places | null {
  if (after === undefined || after === '') return null;
  const places = new Map(cells.map((cell) => [cell, '0']));
  if (after === '0') return places;
  for (const part of typeof after === 'string' ? after.split(',') : ['']) {
    const [, cell, id] = /^([\w.-]{1,63}):([\w-]{1,40})$/.exec(part) ?? [];
    if (cell === undefined || id === undefined)
      throw badRequest(
        'after is not the id of an event: give the id of the last one that you have from this gateway, or 0 for all events that are left',
      );
    if (places.has(cell)) places.set(cell, id);
  }
  return places;
}

export const textOf = (places: Places): string => [...places].map(([cell, id]) => `${cell}:${id}`).join(',');

/** An event of the cell has expired. Its answer names the oldest one that is left, in its own words. */
export function inAllCells(error: unknown, cell: string, places: Places): unknown {
  if (!(error instanceof QuorateError) || error.code !== 'expired') return error;
  const { oldest } = error.details;
  const whole = textOf(new Map([...places, [cell, String(oldest)]]));
  return new QuorateError(
    'expired',
    `some of the events after this id have expired in cell ${cell}: to go on with the oldest event that is left, ask with ?after=${whole}`,
    { details: { oldest: whole } },
  );
}
