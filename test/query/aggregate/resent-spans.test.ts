import { expect, test } from 'vitest';
import { asIndex } from '../../../src/raft/types.ts';
import type { RollupWindow } from '../../../src/query/read-view.ts';
import { countResent } from '../../../src/query/aggregate/resent-spans.ts';

test('of thousands of repeated exports, only the newest blocks are looked at, however the windows are cut', async () => {
  const repeated = Array.from({ length: 2_000 }, (_, at) => ({
    block: asIndex(at + 1),
    original: asIndex(1),
    spans: 10,
  }));
  for (const perWindow of [7, 2_000]) {
    const windows: Pick<RollupWindow, 'resentSpans'>[] = [];
    for (let at = 0; at < repeated.length; at += perWindow)
      windows.push({ resentSpans: repeated.slice(at, at + perWindow) });
    const looked: number[] = [];
    const spans = await countResent(windows, async (_, block) => {
      looked.push(block);
      return 1;
    });
    expect(spans).toBe(500 * 1 + 1_500 * 10);
    expect(Math.min(...looked)).toBe(1_501);
  }
});
