/** Tests which missing spans the history checker accepts as expired by retention. */
import { expect, test } from 'vitest';
import { restoreExpiredSpans } from '../support/expiry.ts';
import { checkHistory, HistoryRecorder } from '../support/history.ts';

const retentionMs = 10_000;

/**
 * Adds the spans `old` at 0 s and `young` at 5 s, and checks a read at 12 s that returns `elements`. `expired` is the
 * flag with which a response reports that part of the trace has expired.
 */
function checkRead(elements: readonly string[], expired: boolean): ReturnType<typeof checkHistory> {
  let nowMs = 0;
  const recorder = new HistoryRecorder(() => nowMs);
  for (const [element, sentMs] of [
    ['old', 0],
    ['young', 5_000],
  ] as const) {
    nowMs = sentMs;
    recorder.add('writer', 't', element).finish('ok');
  }
  nowMs = 12_000;
  recorder.read('reader', 't', 'linearizable').complete(elements, expired);
  return checkHistory(restoreExpiredSpans(recorder.history(), retentionMs));
}

test('accepts a read that is marked as expired and omits only spans older than the retention period', () => {
  expect(checkRead(['young'], true)).toMatchObject({ ok: true });
  expect(checkRead(['old', 'young'], true)).toMatchObject({ ok: true });
});

test('reports a lost ack if an unmarked read omits an old span, or any read omits a recent span', () => {
  expect(checkRead(['young'], false)).toMatchObject({ ok: false, fault: 'lost ack' });
  expect(checkRead(['old'], true)).toMatchObject({ ok: false, fault: 'lost ack' });
  expect(checkRead([], false)).toMatchObject({ ok: false, fault: 'lost ack' });
});

test('accepts an empty read if every span of the trace has expired', () => {
  let nowMs = 0;
  const recorder = new HistoryRecorder(() => nowMs);
  recorder.add('writer', 't', 'old').finish('ok');
  nowMs = retentionMs + 1;
  recorder.read('reader', 't', 'linearizable').complete([]);
  expect(checkHistory(restoreExpiredSpans(recorder.history(), retentionMs))).toMatchObject({ ok: true });
});

test('measures the age of a resent span from its last acknowledged export', () => {
  let nowMs = 0;
  const recorder = new HistoryRecorder(() => nowMs);
  recorder.add('writer', 't', 'twice').finish('unknown');
  nowMs = 5_000;
  recorder.add('writer', 't', 'twice').finish('ok');
  nowMs = 12_000;
  recorder.read('reader', 't', 'linearizable').complete([], true);
  expect(checkHistory(restoreExpiredSpans(recorder.history(), retentionMs))).toMatchObject({
    ok: false,
    fault: 'lost ack',
  });
});
