/** Keyboard shortcuts shared by the waterfall and the flame graph. */
import { replaceParameters } from '../router.ts';
import { useShortcuts } from '../shortcuts.ts';
import type { TraceState } from './trace-state.ts';
import { noIndex } from './trace.ts';

interface ShortcutOptions {
  readonly getRowsPerPage: () => number;
  /** Navigates away from the trace. Called on Escape when nothing is open or selected. */
  readonly onLeave: () => void;
}

export function useTraceShortcuts(state: TraceState, { getRowsPerPage, onLeave }: ShortcutOptions): void {
  useShortcuts({
    nextRow: () => state.moveCursor(1),
    previousRow: () => state.moveCursor(-1),
    pageDown: () => state.moveCursor(getRowsPerPage()),
    pageUp: () => state.moveCursor(-getRowsPerPage()),
    first: () => state.selectRow(0),
    last: () => state.selectRow(Infinity, -1),
    open: () => state.toggleRow(state.cursor.peek()),
    expand: () => state.expand(),
    collapse: () => state.collapse(),
    nextMatch: () => void state.selectNextMatch(1),
    previousMatch: () => void state.selectNextMatch(-1),
    selectNextError: () => state.selectNextError(1),
    previousError: () => state.selectNextError(-1),
    criticalPath: () => state.toggleFilter('path'),
    onlyMatches: () => state.toggleFilter('matches'),
    groups: () => state.toggleGroups(),
    times: () => state.toggleSkew(),
    expandAll: () => state.toggleFilter('all'),
    fit: () => state.zoomToSelection(),
    resetZoom: () => state.showRange(state.fullRange),
    zoomIn: () => state.zoom(0.6),
    zoomOut: () => state.zoom(1 / 0.6),
    panLeft: () => state.pan(-0.25),
    panRight: () => state.pan(0.25),
    back: () => {
      if (state.selectedSpan.peek() !== noIndex) state.select(noIndex);
      else if (state.filter.peek() !== null) replaceParameters({ show: null });
      else if (state.isZoomed.peek()) state.showRange(state.fullRange);
      else onLeave();
    },
  });
}
