/**
 * The user's place in the trace list. The URL holds it once the user has scrolled, selected a row or loaded another
 * page, so Back, a reload and a shared link all restore it in the same way. An untouched list has none, and stays current.
 */
import { signal } from '@preact/signals';
import type { ParameterChanges, UiLocation } from '../../router.ts';

export interface ListPosition {
  /** The server's time when the list was requested. A restored list ends there, so that newer traces do not shift it. */
  readonly atMs: number;
  /** The number of traces that have been loaded. */
  readonly traceCount: number;
  /** The ID of the selected trace, followed by that of the span in a span list. Null for the first row. */
  readonly rowId: string | null;
  /** How many rows the top of the viewport is below the selected row. Null if the page is not scrolled. */
  readonly scrolledRows: number | null;
}

/** Bounds the requests that a link can cause. */
const maxRestoredTraces = 10_000;

/** The list that the user has seen last, with its position. */
export const lastListUrl = signal('/ui/');

export function parseListPosition({ at = '', rows, row, scroll }: UiLocation['parameters']): ListPosition | null {
  if (!/^[1-9]\d{12}$/.test(at)) return null;
  return {
    atMs: Number(at),
    traceCount: Math.min(Number(rows) || 0, maxRestoredTraces),
    rowId: row ?? null,
    scrolledRows: Number.isFinite(Number(scroll)) ? Number(scroll) : null,
  };
}

export const formatListPosition = (position: ListPosition | null): ParameterChanges => ({
  at: position && String(position.atMs),
  rows: position && String(position.traceCount),
  row: position?.rowId ?? null,
  scroll: position?.scrolledRows?.toFixed(2) ?? null,
});
