/** Measures the bytes per span on one node's disk, with and without packs, after a single pass over the data set. */
import { join } from 'node:path';
import { formatCount } from '../../src/common/format.ts';
import { packStoreName } from '../../src/store/packs/pack-store.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { logProgress } from '../harness/command-line.ts';
import { measureLevelBytes } from '../harness/measure.ts';
import { sumBy } from '../harness/statistics.ts';
import { formatFigure, formatTable } from '../harness/table.ts';
import type { Testbed } from '../harness/testbed.ts';
import { spansPerBatch } from '../load/load-messages.ts';
import { encodeExports, type SourceSpan } from './dataset.ts';
import { type BySide, type Side, withStores } from './stores.ts';

export interface SizeRow {
  readonly exportSize: string;
  readonly spans: number;
  /** Includes the index. */
  readonly bytesPerSpan: BySide<number>;
  readonly indexBytesPerSpan: number;
  /** Includes the JIT warm-up, which is significant for so few spans. */
  readonly packingCpuUsPerSpan: number;
}

/** Small exports are slow to store, because each one waits for its own sync. */
const maxSpansInSmallExports = 12_000;

export async function measureSizes(
  testbed: Testbed,
  dataset: readonly SourceSpan[],
  baselineProgram: string,
): Promise<SizeRow[]> {
  const random = new SeededRandom(1);
  const cases = [
    { exportSize: String(spansPerBatch), spans: dataset, drawSize: () => spansPerBatch },
    { exportSize: '1 to 5', spans: dataset.slice(0, maxSpansInSmallExports), drawSize: () => random.between(1, 5) },
  ];
  const rows: SizeRow[] = [];
  for (const { exportSize, spans, drawSize } of cases) {
    logProgress(`storing ${formatCount(spans.length)} spans in exports of ${exportSize}`);
    const bodies = encodeExports(spans, drawSize);
    // Exports are sent one at a time, so that the node cannot merge them.
    const options = { name: 'size', baselineProgram, createExports: () => bodies.values(), inFlight: 1 };
    const row = await withStores(testbed, options, async ({ nodes, packingCpuUs }) => {
      await Promise.all([nodes.baseline.stop(), nodes.packed.stop()]);
      const measure = (side: Side, stores = ['log', packStoreName, 'index']): number =>
        sumBy(stores, (store) => measureLevelBytes(join(nodes[side].data, store))) / spans.length;
      return {
        exportSize,
        spans: spans.length,
        bytesPerSpan: { baseline: measure('baseline'), packed: measure('packed') },
        indexBytesPerSpan: measure('packed', ['index']),
        packingCpuUsPerSpan: packingCpuUs / spans.length,
      };
    });
    rows.push(row);
  }
  return rows;
}

export const renderSizes = (rows: readonly SizeRow[]): string[] => [
  'Bytes per span on one node, including the index:',
  ...formatTable(
    ['spans per export', 'spans', 'baseline', 'packed', 'of which index', 'packing CPU us/span, cold'],
    rows.map(({ exportSize, spans, bytesPerSpan: { baseline, packed }, indexBytesPerSpan, packingCpuUsPerSpan }) => [
      exportSize,
      formatCount(spans),
      ...[baseline, packed, indexBytesPerSpan, packingCpuUsPerSpan].map(formatFigure),
    ]),
  ),
];
