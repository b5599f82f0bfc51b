/** What keys do in a trace, in each of its drawings. */
import { replaceParameters } from '../router.ts';
import { useShortcuts } from '../shortcuts.ts';
import type { TraceState } from './state.ts';
import { none } from './trace.ts';

interface Around {
  /** How many rows fit on the screen. */
  readonly page: () => number;
  /** Leaves the trace: what Escape does when nothing is open or selected. */
  readonly leave: () => void;
}

export function useTraceKeys(state: TraceState, { page, leave }: Around): void {
  useShortcuts({
    down: () => state.move(1),
    rise: () => state.move(-1),
    pageDown: () => state.move(page()),
    pageUp: () => state.move(-page()),
    first: () => state.selectRow(0),
    last: () => state.selectRow(Infinity, -1),
    open: () => state.toggle(state.cursor.peek()),
    unfold: () => state.unfold(),
    fold: () => state.fold(),
    nextMatch: () => void state.nextMatch(1),
    previousMatch: () => void state.nextMatch(-1),
    nextError: () => state.nextError(1),
    previousError: () => state.nextError(-1),
    waitPath: () => state.toggleFilter('path'),
    onlyMatches: () => state.toggleFilter('matches'),
    groups: () => state.toggleGroups(),
    times: () => state.toggleTimes(),
    unfoldAll: () => state.toggleFilter('all'),
    fit: () => state.fit(),
    whole: () => state.showRange(state.whole),
    zoomIn: () => state.zoom(0.6),
    zoomOut: () => state.zoom(1 / 0.6),
    panLeft: () => state.pan(-0.25),
    panRight: () => state.pan(0.25),
    up: () => {
      if (state.selected.peek() !== none) state.select(none);
      else if (state.filter.peek() !== null) replaceParameters({ show: null });
      else if (state.isZoomed.peek()) state.showRange(state.whole);
      else leave();
    },
  });
}
