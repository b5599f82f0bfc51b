import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../../src/common/limits.ts';
import type { TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

test('the last page of turns is marked as truncated only if traces exceed the result limit', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const startMs = Date.now() - 60_000;
  const spans = Array.from({ length: limits.searchResultsMax + 1 }, (_, index) => ({
    trace: `t${index}`,
    id: 'a',
    startNs: toNs(startMs + index),
    endNs: toNs(startMs + index + 1),
  }));
  const readLastPage = async (): Promise<object> => {
    const after = String(limits.searchResultsMax - 1);
    const { turns, ...pageEnd } = await getJson<TurnsResponse>(`${node.url}/api/v1/turns`, { after });
    return { turnCount: turns.length, ...pageEnd };
  };
  await sendSpans(node.url, spans.slice(0, -1));
  expect(await readLastPage()).toEqual({ turnCount: 1, next: null, truncated: false });
  await sendSpans(node.url, spans.slice(-1));
  expect(await readLastPage()).toEqual({
    turnCount: 1,
    next: null,
    truncated: true,
    gaps: ['not-searched; reason=limit'],
  });
});
