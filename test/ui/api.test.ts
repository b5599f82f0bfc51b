/** Tests what the UI reports when a request fails or returns a partial result. */
import { afterEach, expect, test, vi } from 'vitest';
import { ApiError, onMissingCells, sendRequest } from '../../ui/api.ts';

afterEach(() => vi.unstubAllGlobals());

const json = JSON.stringify({ error: { code: 'busy', message: 'retry later' } });

test.each([
  ['application/json', json, 'retry later'],
  ['text/plain; charset=utf-8', 'too many concurrent searches', 'too many concurrent searches'],
  ['text/html', '<h1>502 Bad Gateway</h1>', 'the node returned HTTP 503'],
])('derives the error message from a %s response', async (type, body, message) => {
  vi.stubGlobal('fetch', async () => new Response(body, { status: 503, headers: { 'content-type': type } }));
  await expect(sendRequest('/api/v1/cluster')).rejects.toThrow(
    new ApiError(type.endsWith('json') ? 'busy' : 'no-answer', message),
  );
});

test.each([
  ['more-pages, archive-unreachable', []],
  ['records-omitted, cell-unreachable; cell=b, cell-unreachable; cell=archive-eu', ['b', 'archive-eu']],
])('finds the unavailable cells in Quorate-Gaps: %s', async (reasons, expected) => {
  const cells: string[] = [];
  onMissingCells((gaps) => cells.push(...gaps.map(({ cell }) => cell)));
  vi.stubGlobal('fetch', async () => new Response('{}', { headers: { 'quorate-gaps': reasons } }));
  await sendRequest('/api/v1/services');
  expect(cells).toEqual(expected);
});
