/** Tests how the live tail merges incoming traces into its list. */
import { h } from 'preact';
import { expect, test } from 'vitest';
import {
  emptyTail,
  type TailLine,
  getSamplingRatio,
  applyTailMessage,
  addNote,
} from '../../ui/views/tail/tail-stream.ts';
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

test('adds new traces at the top, and updates an existing trace in place', () => {
  const first = applyTailMessage(emptyTail, { traces: [createFoundTrace('a'), createFoundTrace('b')], skipped: 0 });
  expect(formatLines(first.lines)).toEqual(['b1', 'a1']);
  const second = applyTailMessage(addNote(first, 'a break', 1), {
    traces: [createFoundTrace('a', 4), createFoundTrace('c')],
    skipped: 4,
  });
  expect(formatLines(second.lines)).toEqual(['c1', 'a break', 'b1', 'a4']);
  expect(getSamplingRatio(first)).toBe(1);
  expect(getSamplingRatio(second)).toBe(2);
});

test('orders traces by start time, although short traces arrive first', () => {
  const first = applyTailMessage(emptyTail, {
    traces: [createFoundTrace('short', 1, '5'), createFoundTrace('next', 1, '7')],
    skipped: 0,
  });
  const all = applyTailMessage(first, { traces: [createFoundTrace('long', 1, '6')], skipped: 0 });
  expect(formatLines(all.lines)).toEqual(['next1', 'long1', 'short1']);
});

test('does not show the tail as live while the stream cannot be opened', async () => {
  const text = await createPage(() => null).show(h(TailView, {}));
  expect(text).toContain('Disconnected');
  expect(text).not.toContain('Live');
});
