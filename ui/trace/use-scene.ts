/** A hook that derives the current scene from the trace state. */
import { useMemo } from 'preact/hooks';
import { assignedColors, palette } from '../colors.ts';
import { getServiceColors, type Scene } from './scene.ts';
import type { TraceState } from './trace-state.ts';

/** Returns null until the trace has loaded. */
export function useScene(state: TraceState): Scene | null {
  const loaded = state.loaded.value;
  const rows = state.rows.value;
  const themePalette = palette.value;
  const trace = loaded?.trace;
  const colors = useMemo(
    () => (trace === undefined ? [] : getServiceColors(trace)),
    [trace, themePalette, assignedColors.value],
  );
  if (loaded === null || rows === null) return null;
  return {
    trace: loaded.trace,
    path: loaded.path,
    rows,
    colors,
    palette: themePalette,
    range: state.range.value,
    cursor: state.cursor.value,
    matches: state.matches.value,
  };
}
