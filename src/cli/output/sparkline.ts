/** Numbers over time as one line of blocks. */

const blocks = '▁▂▃▄▅▆▇█';

/** Sums of neighbours, so that at most `columns` numbers are left. */
export function squeeze(counts: readonly number[], columns: number): number[] {
  const width = Math.max(1, Math.ceil(counts.length / columns));
  return Array.from({ length: Math.ceil(counts.length / width) }, (_, index) =>
    sumOf(counts.slice(index * width, (index + 1) * width)),
  );
}

/** One block for each number; a space for 0. */
export function sparkline(counts: readonly number[]): string {
  const most = Math.max(...counts);
  return counts.map((count) => (count === 0 ? ' ' : blocks[Math.ceil((count / most) * blocks.length) - 1])).join('');
}

/** The title of such a line in a table. The line is as wide. */
export const sparkTitle = 'CALLS OVER TIME';

/** How wide names may be on this terminal, and whether there is room for a line behind the figures. */
export function columnsFor({
  nameColumnsMin,
  figureColumns,
}: Readonly<Record<'nameColumnsMin' | 'figureColumns', number>>): {
  readonly nameColumns: number;
  readonly isWide: boolean;
} {
  const columns = (process.stdout.columns ?? Number.POSITIVE_INFINITY) - figureColumns;
  const withLine = columns - sparkTitle.length - 2;
  const isWide = withLine >= nameColumnsMin;
  return { nameColumns: Math.max(nameColumnsMin, isWide ? withLine : columns), isWide };
}

export const sumOf = (numbers: readonly number[]): number => numbers.reduce((sum, number) => sum + number, 0);
