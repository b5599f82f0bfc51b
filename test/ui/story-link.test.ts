/** The link from the trace list to the story view must select the same traces. */
import { expect, test } from 'vitest';
import { buildStoryLink } from '../../ui/views/traces/list-tools.tsx';

test("preserves the list's query and time range", () => {
  expect(buildStoryLink({ q: 'user.id=7', from: '1000', to: '2000' })).toBe(
    '/ui/story?q=user.id%3D7&from=1000&to=2000',
  );
  expect(buildStoryLink({ q: 'user.id=7', from: null, to: null })).toBe('/ui/story?q=user.id%3D7');
});
