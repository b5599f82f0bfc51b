/** The strip that shows a whole trace. */
import { expect, test } from 'vitest';
import { rasterizeTrace } from '../../../ui/trace/minimap.ts';
import { traceOf } from './pages.ts';

test('a cell belongs to the first span that gets to it, and failed spans are marked where they began', () => {
  const trace = traceOf(
    { id: 1, from: 0, to: 10, service: 'a' },
    { id: 2, parent: 1, from: 2, to: 6, service: 'b' },
    { id: 3, parent: 1, from: 4, to: 8, service: 'c', failed: true },
  );
  const { service, errors } = rasterizeTrace(trace, 10, 2);
  const letters = Array.from(service, (of) => (of === 0 ? '.' : (trace.strings[of - 1] ?? '')));
  expect([letters.slice(0, 10).join(''), letters.slice(10).join('')]).toEqual(['aaaaaaaaaa', '..bbbbcc..']);
  expect(errors.join('')).toBe('0000100000');
});
