/**
 * The decoder caches the last span. A span that is rebuilt from only some columns of a pack can be zero bytes long, and
 * then starts at the same offset as the next span.
 */
import { expect, test } from 'vitest';
import { decodeStoredSpan } from '../../../src/query/traceql/span-decoder.ts';
import type { BlockScope } from '../../../src/store/blocks/scope-table.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { encodeAttribute } from '../../support/shop-model.ts';

const createScope = (service: string): BlockScope => ({
  resourceBytes: messageField(1, [encodeAttribute(1, 'service.name', service)]),
  scopeBytes: new Uint8Array(0),
});

test('does not return the cached span for another span that starts at the same offset', () => {
  const [cart, payment] = [createScope('cart'), createScope('payment')];
  const bytes = bytesField(5, 'charge');
  const decode = (scope: BlockScope, end: number): string[] => {
    const { resource, name } = decodeStoredSpan({ scope, bytes, start: 0, end });
    return [resource.serviceName, name];
  };
  expect(decode(cart, 0)).toEqual(['cart', '']);
  expect(decode(payment, 0)).toEqual(['payment', '']);
  expect(decode(payment, bytes.length)).toEqual(['payment', 'charge']);
});
