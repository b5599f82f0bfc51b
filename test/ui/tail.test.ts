/** Tests how the live tail merges incoming traces into its list, and counts those that it does not list. */
import { h } from 'preact';
import { expect, test, vi } from 'vitest';
import { maxCountedIds, maxLines, TailFeed, type TailLine, type TailMessage } from '../../ui/views/tail/tail-stream.ts';
import type { TraceOverview } from '../../src/common/api-types.ts';
import { TailView } from '../../ui/views/tail/tail.tsx';
import { createPage } from './render.ts';

const createFoundTrace = (traceId: string, spans = 1, startNs = '1'): TraceOverview => ({
  traceId,
  startNs,
  durationNs: '1',
  root: null,
  spans,
  errors: 0,
  services: [],
});
const formatLines = (lines: readonly TailLine[]): string[] =>
  lines.map((line) => ('note' in line ? line.note : `${line.traceId}${line.spans}`));

function createFeed(...messages: readonly TailMessage[]): TailFeed {
  const feed = new TailFeed('', null);
  for (const message of messages) feed.apply(message);
  return feed;
}
const listed = (...ids: readonly string[]): TailMessage => ({
  traces: ids.map((id) => createFoundTrace(id)),
  skipped: 0,
});
const skipped = (skippedIds: readonly string[]): TailMessage => ({
  traces: [],
  skipped: skippedIds.length,
  skippedIds,
});
const createIds = (count: number): string[] => Array.from({ length: count }, (_, index) => String(index));

test('adds new traces at the top, and updates an existing trace in place', () => {
  const feed = createFeed(listed('a', 'b'));
  expect(formatLines(feed.state.value.lines)).toEqual(['b1', 'a1']);
  feed.addNote('a break');
  feed.apply({ traces: [createFoundTrace('a', 4), createFoundTrace('c')], skipped: 0 });
  expect(formatLines(feed.state.value.lines)).toEqual(['c1', 'a break', 'b1', 'a4']);
});

test('orders traces by start time, although short traces arrive first', () => {
  const feed = createFeed(
    { traces: [createFoundTrace('short', 1, '5'), createFoundTrace('next', 1, '7')], skipped: 0 },
    { traces: [createFoundTrace('long', 1, '6')], skipped: 0 },
  );
  expect(formatLines(feed.state.value.lines)).toEqual(['next1', 'long1', 'short1']);
});

test.each<[string, readonly TailMessage[], number, string]>([
  ['a trace that is skipped twice', [skipped(['a']), skipped(['a'])], 1, 'exact'],
  ['traces that are both skipped and listed', [listed('a'), skipped(['a', 'b']), listed('b')], 2, 'exact'],
  ['a skipped trace, many messages later', [skipped(['a']), ...createIds(50).map((id) => listed(id))], 51, 'exact'],
  ['more traces than rows', [listed(...createIds(maxLines + 5)), listed('0')], maxLines + 5, 'exact'],
  ['as many traces as it remembers', [skipped(createIds(maxCountedIds))], maxCountedIds, 'exact'],
  ['more traces than it remembers', [skipped(createIds(maxCountedIds + 1))], maxCountedIds + 1, 'estimate'],
  ['skipped traces without IDs', [{ traces: [], skipped: 7 }, listed('a')], 8, 'estimate'],
  ['a sample without a match', [{ ...listed(), estimated: true }, listed('a')], 1, 'estimate'],
  [
    'a truncated search',
    [
      { ...listed(), truncated: true },
      { ...listed('a'), estimated: true },
    ],
    1,
    'lower-bound',
  ],
])('counts %s', (_, messages, traceCount, accuracy) => {
  expect(createFeed(...messages).state.value).toMatchObject({ traceCount, accuracy });
});

test('does not show the tail as live while the stream cannot be opened', async () => {
  vi.stubGlobal('history', { state: null, replaceState: () => undefined });
  const text = await createPage(() => null).show(h(TailView, {}));
  expect(text).toContain('Disconnected');
  expect(text).not.toContain('Live');
});
