import { expect, test } from 'vitest';
import { emptyTail, type Line, shareOf, withNews, withNote } from '../../ui/views/tail/follow.ts';
import type { FoundTrace } from '../../src/common/http-answers.ts';

const trace = (traceId: string, spans = 1, startNs = '1'): FoundTrace => ({
  traceId,
  startNs,
  durationNs: '1',
  root: null,
  spans,
  errors: 0,
  services: [],
});
const shown = (lines: readonly Line[]): string[] =>
  lines.map((line) => ('note' in line ? line.note : `${line.traceId}${line.spans}`));

test('new traces are on top, and a trace that got more spans stays where it is', () => {
  const first = withNews(emptyTail, { traces: [trace('a'), trace('b')], skipped: 0 });
  expect(shown(first.lines)).toEqual(['b1', 'a1']);
  const second = withNews(withNote(first, 'a break', 1), { traces: [trace('a', 4), trace('c')], skipped: 4 });
  expect(shown(second.lines)).toEqual(['c1', 'a break', 'b1', 'a4']);
  expect(shareOf(first)).toBe(1);
  expect(shareOf(second)).toBe(2);
});

test('traces are in the order of their times, though short ones come first', () => {
  const first = withNews(emptyTail, { traces: [trace('short', 1, '5'), trace('next', 1, '7')], skipped: 0 });
  const all = withNews(first, { traces: [trace('long', 1, '6')], skipped: 0 });
  expect(shown(all.lines)).toEqual(['next1', 'long1', 'short1']);
});
