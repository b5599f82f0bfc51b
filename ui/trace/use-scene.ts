/** What the drawings of a trace show now. */
import { useMemo } from 'preact/hooks';
import { palette } from '../colors.ts';
import { coloursOf, type Scene } from './scene.ts';
import type { TraceState } from './state.ts';

/** null: there is no trace yet. */
export function useScene(state: TraceState): Scene | null {
  const opened = state.opened.value;
  const rows = state.rows.value;
  const look = palette.value;
  const trace = opened?.trace;
  const colours = useMemo(() => (trace === undefined ? [] : coloursOf(trace)), [trace, look]);
  if (opened === null || rows === null) return null;
  return {
    trace: opened.trace,
    path: opened.path,
    rows,
    colours,
    palette: look,
    range: state.range.value,
    cursor: state.cursor.value,
    matches: state.matches.value,
  };
}
