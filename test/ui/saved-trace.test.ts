/** The data in a saved trace must not be able to escape into the surrounding HTML. */
import { expect, test } from 'vitest';
import { embedTrace, type SavedTrace, tracePlaceholder } from '../../ui/saved/saved-trace.ts';

test('escapes markup in the embedded URL and parameters', () => {
  const xssPayload = '</script><script>alert(1)</script><!--<script>$&';
  const saved = {
    id: '1',
    from: xssPayload,
    savedMs: 1,
    parameters: { [xssPayload]: xssPayload },
    spans: '',
  } as unknown as SavedTrace;
  const [before, data = '', after] = embedTrace(`<script>${tracePlaceholder}</script>`, saved);
  expect([before, after]).toEqual(['<script>', '</script>']);
  expect(data).not.toContain('<');
  expect(JSON.parse(data)).toEqual(saved);
});
