import { expect, test } from 'vitest';
import { formatTable } from '../../../src/cli/output/table.ts';

test('formats more rows than a function call accepts as arguments', () => {
  const rows = Array.from({ length: 600_000 }, () => ['abc']);
  expect(formatTable(['ID'], rows)).toHaveLength(2 + 4 * rows.length);
});
