/** Renders a time series as a line of block characters. */

const barCharacters = '▁▂▃▄▅▆▇█';

/** Sums adjacent counts, so that at most `columns` remain. */
export function downsample(counts: readonly number[], columns: number): number[] {
  const bucketSize = Math.max(1, Math.ceil(counts.length / columns));
  return Array.from({ length: Math.ceil(counts.length / bucketSize) }, (_, index) =>
    sumNumbers(counts.slice(index * bucketSize, (index + 1) * bucketSize)),
  );
}

/** Renders one block character for each count, and a space for zero. */
export function renderSparkline(counts: readonly number[]): string {
  const max = Math.max(...counts);
  return counts
    .map((count) => (count === 0 ? ' ' : barCharacters[Math.ceil((count / max) * barCharacters.length) - 1]))
    .join('');
}

/** The column title, whose length also sets the width of the sparkline. */
export const sparklineTitle = 'CALLS OVER TIME';

/**
 * Returns the width available for names on this terminal, and whether a sparkline fits beside the numeric columns,
 * whose total width is `statisticsWidth`.
 */
export function computeColumnLayout(minNameWidth: number, statisticsWidth: number) {
  const columns = (process.stdout.columns ?? Number.POSITIVE_INFINITY) - statisticsWidth;
  const columnsBesideSparkline = columns - sparklineTitle.length - 2;
  const hasSparkline = columnsBesideSparkline >= minNameWidth;
  return { nameWidth: Math.max(minNameWidth, hasSparkline ? columnsBesideSparkline : columns), hasSparkline };
}

export const sumNumbers = (numbers: readonly number[]): number => numbers.reduce((total, number) => total + number, 0);
