/** A trace in a file: its data cannot become part of the page around it. */
import { expect, test } from 'vitest';
import { embedTrace, type SavedTrace, tracePlaceholder } from '../../ui/saved/saved-trace.ts';

test('whatever the address of the reader said, the data stays data', () => {
  const evil = '</script><script>alert(1)</script><!--<script>$&';
  const saved = { id: '1', from: evil, savedMs: 1, parameters: { [evil]: evil }, spans: '' } as unknown as SavedTrace;
  const [before, data = '', after] = embedTrace(`<script>${tracePlaceholder}</script>`, saved);
  expect([before, after]).toEqual(['<script>', '</script>']);
  expect(data).not.toContain('<');
  expect(JSON.parse(data)).toEqual(saved);
});
