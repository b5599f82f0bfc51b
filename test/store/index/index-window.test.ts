/** The in-memory window of the index. */
import { expect, test } from 'vitest';
import { asIndex, emptyLog } from '../../../src/raft/types.ts';
import { IndexWindow } from '../../../src/store/index/index-window.ts';

test('records more resent exports in one block than a function call can take as arguments', () => {
  const window = new IndexWindow(emptyLog.index, emptyLog.hash);
  const block = asIndex(1);
  const resentSpans = Array.from({ length: 1_000_000 }, () => ({ block, original: block, spans: 1 }));
  window.addExports({ block, timeMs: 0, exportList: new Uint8Array(0) }, resentSpans);
  expect(window.resentSpans.length).toBe(resentSpans.length);
});
