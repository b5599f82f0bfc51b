/** The story view shows the traces of a search in chronological order. The link to it must select the same traces. */
import { expect, test } from 'vitest';
import { buildStoryLink } from '../../ui/views/traces/list-tools.tsx';

test("preserves the list's query and time range", () => {
  expect(buildStoryLink({ q: 'user.id=7', from: '1000', to: '2000' })).toBe(
    '/ui/story?q=user.id%3D7&from=1000&to=2000',
  );
  expect(buildStoryLink({ q: 'user.id=7', from: null, to: null })).toBe('/ui/story?q=user.id%3D7');
});

test('records that the list includes the archive', () => {
  expect(buildStoryLink({ q: 'error', archive: 'true' })).toBe('/ui/story?q=error&archive=true');
});

test("keeps the list's duration filter", () => {
  const criteria = { q: 'error', from: null, to: null, over: '100', upTo: '200' };
  expect(buildStoryLink(criteria)).toBe('/ui/story?q=error&over=100&upTo=200');
});
