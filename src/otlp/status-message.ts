import { readFieldValues } from './encoded-fields.ts';
import type { SpanFields } from './span-fields.ts';
import { statusMessageTag, statusTag } from './span-tags.ts';

const noBytes: Uint8Array = new Uint8Array(0);

/** Returns the UTF-8 bytes of a span's status message. Protobuf merges repeated statuses, so the last message wins. */
export const readSpanStatusMessage = (bytes: Uint8Array, { start, end }: SpanFields): Uint8Array =>
  readFieldValues(bytes.subarray(start, end), statusTag)
    .flatMap((status) => readFieldValues(status, statusMessageTag))
    .at(-1) ?? noBytes;
