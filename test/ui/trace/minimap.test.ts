/** Tests the minimap, which shows an overview of the whole trace. */
import { expect, test } from 'vitest';
import { rasterizeTrace } from '../../../ui/trace/minimap.ts';
import { createTrace } from './fixtures.ts';

test('assigns each cell to the first span that covers it, and marks failed spans at their start', () => {
  const trace = createTrace(
    { id: 1, from: 0, to: 10, service: 'a' },
    { id: 2, parent: 1, from: 2, to: 6, service: 'b' },
    { id: 3, parent: 1, from: 4, to: 8, service: 'c', failed: true },
  );
  const { service, errors } = rasterizeTrace(trace, 10, 2);
  const letters = Array.from(service, (textId) => (textId === 0 ? '.' : (trace.strings[textId - 1] ?? '')));
  expect([letters.slice(0, 10).join(''), letters.slice(10).join('')]).toEqual(['aaaaaaaaaa', '..bbbbcc..']);
  expect(errors.join('')).toBe('0000100000');
});
