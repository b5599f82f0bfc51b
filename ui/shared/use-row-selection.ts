/** The selected row of a list or table that is navigated with the keyboard. */
import type { RefObject } from 'preact';
import { useState } from 'preact/hooks';

/**
 * Returns the index of the selected row, and a function that selects a row. The function clamps the index to the
 * `rowCount` children of `container`, and scrolls that child into view.
 */
export function useRowSelection(
  container: RefObject<HTMLElement | null>,
  rowCount: number,
): [selectedRow: number, select: (row: number) => void] {
  const [selectedRow, setSelectedRow] = useState(0);
  const select = (row: number): void => {
    const clampedRow = Math.max(0, Math.min(row, rowCount - 1));
    setSelectedRow(clampedRow);
    container.current?.children[clampedRow]?.scrollIntoView({ block: 'nearest' });
  };
  return [selectedRow, select];
}
