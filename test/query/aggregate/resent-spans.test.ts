import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import type { RollupWindow } from '../../../src/query/read-view.ts';
import { countResent } from '../../../src/query/aggregate/resent-spans.ts';

test('scans only the newest blocks among thousands of resent exports, regardless of window boundaries', async () => {
  const resent = Array.from({ length: 2_000 }, (_, offset) => ({
    block: asIndex(offset + 1),
    original: asIndex(1),
    spans: 10,
  }));
  for (const blocksPerWindow of [7, 2_000]) {
    const windows: Pick<RollupWindow, 'resentSpans'>[] = [];
    for (let offset = 0; offset < resent.length; offset += blocksPerWindow)
      windows.push({ resentSpans: resent.slice(offset, offset + blocksPerWindow) });
    const scannedBlocks: number[] = [];
    const spans = await countResent(windows, async (_, block) => {
      scannedBlocks.push(block);
      return 1;
    });
    // The newest 500 blocks are scanned, with one match each. In the others, all 10 resent spans are assumed to match.
    expect(spans).toBe(500 * 1 + 1_500 * 10);
    expect(Math.min(...scannedBlocks)).toBe(1_501);
  }
});
