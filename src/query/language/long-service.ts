/**
 * Services whose names are longer than the index keeps. Their rows do not say whose spans they count, so these spans are looked at one
 * by one.
 */
import { serviceName } from '../../otlp/span-fields.ts';
import { nameBytesMax } from '../../store/blocks/summary-numbers.ts';
import type { SpanCondition } from './query.ts';

const bytesOfCharacterMax = 4;
/** A longer name has at least so many. Few other services have, so the index leaves out their spans. */
const charactersMin = Math.ceil((nameBytesMax + 1) / bytesOfCharacterMax);

export const isLongService = (name: string): boolean => Buffer.byteLength(name) > nameBytesMax;

export const hasLongService: SpanCondition = {
  kind: 'checked',
  of: { kind: 'service', test: { kind: 'pattern', pattern: `(?s).{${charactersMin}}` } },
  passes: ({ resourceBytes }) => serviceName(resourceBytes).length > nameBytesMax,
};
