/** Services whose names are too long for the index. Their rollups have no labels, so their spans must be scanned. */
import { readServiceName } from '../../otlp/span-fields.ts';
import { maxNameBytes } from '../../store/blocks/summary-constants.ts';
import type { SpanCondition } from './query.ts';

const maxBytesPerCharacter = 4;
/** Every long name has at least this many characters. Few other names do, so a pattern for this length prunes well. */
const minLongNameCharacters = Math.ceil((maxNameBytes + 1) / maxBytesPerCharacter);

export const isLongService = (name: string): boolean => Buffer.byteLength(name) > maxNameBytes;

export const longServiceCondition: SpanCondition = {
  kind: 'predicate',
  operands: { kind: 'service', test: { kind: 'pattern', pattern: `(?s).{${minLongNameCharacters}}` } },
  passes: ({ resourceBytes }) => readServiceName(resourceBytes).length > maxNameBytes,
};
