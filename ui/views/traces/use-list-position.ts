/** Hooks that keep the selection and the scroll offset of the trace list in the URL (see list-position.ts). */
import { useCallback, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { currentLocation, formatUrl, replaceParameters } from '../../router.ts';
import { formatListPosition, lastListUrl, type ListPosition, parseListPosition } from './list-position.ts';
import { pageSize, type SearchCriteria, type SearchState } from './search.ts';

/** A visit begins when the user opens the list, changes its criteria, refreshes it, or follows a link to it. */
export interface ListVisit {
  /** The position to restore. It stays the same while the user moves. */
  readonly start: ListPosition | null;
  readonly writePosition: (position: ListPosition | null) => void;
}

/** Browsers limit the rate at which a page can change its URL. */
const saveDelayMs = 150;

const readPosition = (): ListPosition | null => parseListPosition(currentLocation.value.parameters);

export function useListVisit(criteria: SearchCriteria): ListVisit {
  const key = JSON.stringify(criteria);
  const position = readPosition();
  const known = useRef<{ readonly key: string; positionText: string; readonly visit: ListVisit } | null>(null);
  const positionText = JSON.stringify(position);
  if (known.current?.positionText !== positionText || known.current.key !== key) {
    // A change of the criteria preserves all other parameters, but the position belongs to the previous list.
    const start = known.current?.positionText === positionText ? null : position;
    const writePosition = (nextPosition: ListPosition | null): void => {
      replaceParameters(formatListPosition(nextPosition));
      state.positionText = JSON.stringify(readPosition());
      lastListUrl.value = formatUrl(currentLocation.peek());
    };
    const state = { key, positionText, visit: { start, writePosition } };
    known.current = state;
  }
  const { visit } = known.current;
  useLayoutEffect(() => visit.writePosition(visit.start), [visit]);
  return visit;
}

interface SelectionOptions {
  readonly visit: ListVisit;
  readonly search: SearchState | null;
  readonly rowIds: readonly string[];
  /** The chart above the list can change its height when it loads. */
  readonly hasChart: boolean;
}

/** `pageRef` is for the scrolling element, which must call `saveSoon` on scroll. The children of `listRef` are the rows. */
export function useListSelection({ visit, search, rowIds, hasChart }: SelectionOptions) {
  const pageRef = useRef<HTMLDivElement>(null);
  const listRef = useRef<HTMLOListElement>(null);
  const [selection, setSelection] = useState({ visit, rowId: visit.start?.rowId ?? null });
  const rowId = selection.visit === visit ? selection.rowId : (visit.start?.rowId ?? null);
  const findRow = (id: string | null): number => Math.max(0, rowIds.indexOf(id ?? ''));
  const isLoaded = search?.isLoading === false && (visit.start === null || visit.start.atMs === search.atMs);
  const timer = useRef<ReturnType<typeof setTimeout> | undefined>(undefined);
  const cancelSave = (): void => clearTimeout(timer.current);
  const measureRow = (id: string | null) => {
    const box = listRef.current?.children[findRow(id)]?.getBoundingClientRect();
    const page = pageRef.current;
    return box && page && { page, heightPx: box.height, scrolledPx: page.getBoundingClientRect().top - box.top };
  };
  const save = (id = rowId): void => {
    cancelSave();
    const row = measureRow(id);
    if (search?.atMs === undefined || !row) return;
    const traceCount = Math.max(search.traces.length, visit.start?.traceCount ?? 0);
    const scrolledRows = row.page.scrollTop === 0 ? null : row.scrolledPx / row.heightPx;
    const hasMoved = visit.start !== null || id !== null || row.scrolledPx > 0 || traceCount > pageSize;
    visit.writePosition(hasMoved ? { atMs: search.atMs, traceCount, rowId: id, scrolledRows } : null);
  };
  const latest = useRef({ save, isLoaded });
  latest.current = { save, isLoaded };
  const saveNow = useCallback((id?: string): void => latest.current.save(id), []);
  const saveSoon = (): void => {
    cancelSave();
    // While the rows are loading, the scroll offset is not yet the user's.
    timer.current = setTimeout(() => latest.current.isLoaded && saveNow(), saveDelayMs);
  };
  useLayoutEffect(() => cancelSave, [visit]);
  const isRestored = useRef<ListVisit | null>(null);
  useLayoutEffect(() => {
    if (!isLoaded) return;
    const position = readPosition();
    const row = position && measureRow(position.rowId);
    if (row && position.scrolledRows !== null && visit.start !== null && isRestored.current !== visit)
      row.page.scrollTop += position.scrolledRows * row.heightPx - row.scrolledPx;
    if (hasChart) isRestored.current = visit;
    saveSoon();
  }, [visit, isLoaded, hasChart]);
  return {
    pageRef,
    listRef,
    selectedRow: findRow(rowId),
    saveSoon,
    /** Call this before leaving the list, with the ID of the row that is being opened. It is stable between renders. */
    saveNow,
    select: (row: number): void => {
      const clampedRow = Math.min(Math.max(row, 0), rowIds.length - 1);
      setSelection({ visit, rowId: rowIds[clampedRow] ?? null });
      listRef.current?.children[clampedRow]?.scrollIntoView({ block: 'nearest' });
      saveSoon();
    },
  };
}
