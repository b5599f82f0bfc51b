/**
 * Measures the costs that grow with the number of spans on a node, from synthetic metadata.
 *
 *   node bench/capacity/main.ts [--spans 2e9,10e9] [--dir DIRECTORY]
 *
 * With `--dir`, the stores are kept and reused. Each size is measured in a new process.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, mkdtempSync, renameSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { formatCount } from '../../src/common/format.ts';
import { exitWithUsageError, logProgress } from '../harness/command-line.ts';
import { formatTable } from '../harness/table.ts';
import { countRecords, writeSyntheticStore } from './synthetic-store.ts';

const { values } = parseArgs({ options: { spans: { type: 'string', default: '2e9,10e9' }, dir: { type: 'string' } } });
const sizes = values.spans.split(',').map(Number);
if (!sizes.every((spans) => Number.isInteger(spans) && spans > 0 && spans <= 1e11))
  exitWithUsageError(`--spans must be a comma-separated list of numbers from 1 to 1e11, not ${values.spans}.`);

const root = values.dir ?? mkdtempSync(join(tmpdir(), 'quorate-capacity-'));
const columns: Record<string, number>[] = [];
try {
  for (const spans of sizes) {
    const directory = join(root, `quorate-capacity-${spans}`);
    if (!existsSync(directory)) {
      logProgress(`writing the metadata of ${formatCount(spans)} spans`);
      rmSync(`${directory}.partial`, { recursive: true, force: true });
      await writeSyntheticStore(`${directory}.partial`, spans);
      renameSync(`${directory}.partial`, directory);
    }
    const flags = ['--expose-gc', join(import.meta.dirname, 'measure.ts'), directory, String(spans)];
    const figures = JSON.parse(execFileSync(process.execPath, flags, { encoding: 'utf8' })) as Record<string, number>;
    const { packs, windows, tables } = countRecords(spans);
    columns.push({ Packs: packs, 'Index windows': windows, 'Table files of the pack store': tables, ...figures });
  }
} finally {
  if (values.dir === undefined) rmSync(root, { recursive: true });
}

const formatFigure = (value = 0): string => (value < 10 ? value.toFixed(1) : formatCount(Math.round(value)));
const rows = Object.keys(columns[0] ?? {}).map((label) => [
  label,
  ...columns.map((column) => formatFigure(column[label])),
]);
console.log(formatTable(['Spans', ...sizes.map((spans) => formatCount(spans))], rows).join('\n'));
