/** The two OTLP JSON decoders that must agree: the production decoder, and the tests' reference implementation. */
import { decodeJsonExport, JsonError } from '../../src/otlp/json/json-decode.ts';
import { decodeJsonWithReference } from '../otlp/json/json-reference.ts';

/** Converts OTLP JSON to protobuf, or returns the error that rejects it. Any exception is a bug. */
export type JsonDecoder = (text: Uint8Array) => Uint8Array | JsonError;

const catchJsonError =
  (decode: (text: Uint8Array) => Uint8Array): JsonDecoder =>
  (text) => {
    try {
      return decode(text);
    } catch (error) {
      if (error instanceof JsonError) return error;
      throw error;
    }
  };

export const productDecoder = catchJsonError((text) => decodeJsonExport(text).request);

/** Must reject the same inputs as `productDecoder`, and return the same bytes for all others. */
export const referenceDecoder = catchJsonError(decodeJsonWithReference);
