/**
 * Fuzzes OTLP JSON. An input is treated as protobuf if the walker finds spans in it, and as JSON otherwise.
 *
 * - Both decoders must return the same bytes for JSON input, or both must reject it with a JsonError.
 * - The decoded protobuf must be well-formed and canonical: converting it to JSON and back gives the same bytes.
 * - Stored spans must encode to JSON that decodes, and then encodes to the same JSON.
 */
import { isDeepStrictEqual } from 'node:util';
import { limits } from '../../../src/common/limits.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { WireError } from '../../../src/otlp/wire.ts';
import { generateExport } from '../generate-export.ts';
import { productDecoder, referenceDecoder } from '../json-decoders.ts';
import { mutateJson, reduceJson } from '../mutate-json.ts';
import { mutateWire, reduceWire } from '../mutate-wire.ts';
import { encodeStoredSpans } from '../stored-spans.ts';
import type { Finding, Target } from '../target.ts';

export const jsonTarget: Target = {
  name: 'json',
  generate(random) {
    const request = generateExport(random);
    const stored = random.below(3) === 0 ? null : extractStoredSpans(request);
    return stored === null ? request : Buffer.from(tracesToJson(stored));
  },
  mutate: (input, donor, random) =>
    isJson(input) ? mutateJson(input, donor, random) : mutateWire(input, donor, random),
  reduce: (input, random) => (isJson(input) ? reduceJson(input, random) : reduceWire(input, random)),
  check(input) {
    const sizeClass = 32 - Math.clz32(input.length);
    const stored = isJson(input) ? null : extractStoredSpans(input);
    if (stored !== null) {
      const finding = checkStoredRoundTrip(stored);
      return { outcome: finding === null ? 'accepted' : 'finding', signature: `protobuf ${sizeClass}`, finding };
    }
    const decoded = productDecoder(input);
    const difference = compareDecoders(decoded, referenceDecoder(input));
    if (difference !== null) return { outcome: 'finding', signature: '', finding: difference };
    if (decoded instanceof Error) {
      const signature = isJson(input)
        ? `${decoded.message.replaceAll(/\d+|at position.*|"[^"]*"|'[^']*'|\.\.\..*/g, '')} ${sizeClass}`
        : '';
      return { outcome: 'rejected', signature, finding: null };
    }
    const { spanCount, rejected } = walkExportSync(decoded, limits);
    const signature = `${Math.min(spanCount, 4)} ${rejected.firstMessage?.replaceAll(/\d+/g, '')} ${sizeClass} ${decoded.length >>> 4}`;
    const finding = checkCanonicalRoundTrip(decoded);
    return { outcome: finding === null ? 'accepted' : 'finding', signature, finding };
  },
};

/** JSON inputs start with a brace. As a protobuf tag, that byte would start a group, which no generated export does. */
function isJson(input: Uint8Array): boolean {
  return input[0] === 0x7b;
}

/** Returns the accepted spans of `request` in stored form, or null if there are none. */
function extractStoredSpans(request: Uint8Array): Uint8Array | null {
  try {
    const walked = walkExportSync(request, limits);
    return walked.spanCount === 0 ? null : encodeStoredSpans(request, walked);
  } catch (error) {
    if (error instanceof WireError) return null;
    throw error;
  }
}

function checkStoredRoundTrip(stored: Uint8Array): Finding | null {
  const json = tracesToJson(stored);
  const canonical = productDecoder(Buffer.from(json));
  if (canonical instanceof Error)
    return { kind: 'JSON of stored spans is rejected', detail: `${canonical.message}: ${json}` };
  const secondJson = tracesToJson(canonical);
  // The first JSON keeps the field order of the wire encoding, which is arbitrary.
  return json === secondJson || isDeepStrictEqual(JSON.parse(json), JSON.parse(secondJson))
    ? checkCanonicalRoundTrip(canonical)
    : { kind: 'JSON mismatch after a round trip', detail: `${json}\n  ${secondJson}` };
}

function checkCanonicalRoundTrip(canonical: Uint8Array): Finding | null {
  const json = tracesToJson(canonical);
  const reencoded = productDecoder(Buffer.from(json));
  if (reencoded instanceof Error)
    return { kind: 're-encoded JSON is rejected', detail: `${reencoded.message}: ${json}` };
  return Buffer.compare(canonical, reencoded) === 0
    ? null
    : {
        kind: 'bytes differ after a round trip',
        detail: [canonical, reencoded].map((bytes) => Buffer.from(bytes).toString('hex')).join(' | '),
      };
}

function compareDecoders(product: Uint8Array | Error, reference: Uint8Array | Error): Finding | null {
  if (product instanceof Error && reference instanceof Error) return null;
  if (product instanceof Error) return { kind: 'rejected only by the product', detail: product.message };
  if (reference instanceof Error) return { kind: 'accepted only by the product', detail: reference.message };
  return Buffer.compare(product, reference) === 0
    ? null
    : { kind: 'the two decoders return different bytes', detail: '' };
}
