/**
 * Tests that a view does not claim that something is absent, or that a list is complete, after an incomplete search.
 */
import { h } from 'preact';
import { expect, test } from 'vitest';
import { currentLocation } from '../../ui/router.ts';
import { ExceptionsView } from '../../ui/views/exceptions/exceptions.tsx';
import { MapHeadline } from '../../ui/views/map/map-headline.tsx';
import { StoryView } from '../../ui/views/story/story.tsx';
import { createPage } from './render.ts';

test.each([
  [{}, true],
  [{ 'quorate-partial': 'time' }, false],
  [{ 'quorate-partial': 'sample' }, false],
])('with the headers %j, claims that no span recorded an exception: %s', async (headers, isComplete) => {
  const text = await createPage(() => ({ series: [] }), headers).show(h(ExceptionsView, {}));
  expect(text.includes('No spans recorded an exception')).toBe(isComplete);
  expect(text.includes('Not all exceptions could be counted')).toBe(!isComplete);
});

test.each([
  [{}, true],
  // `more` marks a map as incomplete, and `summarisedFrom` means that older spans have not been counted yet.
  [{ more: true }, false],
  [{ summarisedFrom: 1 }, false],
])('with an empty map and %j, claims that there were no spans: %s', async (coverage, isComplete) => {
  const page = createPage(() => null);
  const map = { nodes: [], edges: [], periodSeconds: 60, periodLabel: 'today', ...coverage };
  const describeMap = (center: string | null) => page.show(h(MapHeadline, { map, subgraph: { ...map, center } }));
  expect((await describeMap(null)) === 'No service sent spans today.').toBe(isComplete);
  expect((await describeMap('cart')) === 'cart was not seen today.').toBe(isComplete);
});

test('the story view keeps the warning about an incomplete page after the next page has loaded', async () => {
  const createTurn = (traceId: string) => ({
    ...{ traceId, startNs: '1', durationNs: '1', root: null, spans: 1, errors: 0, steps: [] },
    tokens: { read: 0, cached: 0, written: 0 },
  });
  const page = createPage(({ pathname, searchParams }) => {
    if (pathname !== '/api/v1/turns') return null;
    return searchParams.has('after')
      ? { turns: [createTurn('b')], next: null, truncated: false }
      : { turns: [createTurn('a')], next: '1', truncated: true };
  });
  currentLocation.value = { path: '/ui/story', parameters: { q: 'order.id=1' } };
  expect(await page.show(h(StoryView, {}))).toContain('traces may be missing');
  const text = await page.click('Load later traces');
  expect(text).toContain('2 traces');
  expect(text).toContain('traces may be missing');
});
