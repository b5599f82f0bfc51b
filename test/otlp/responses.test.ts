import { describe, expect, test } from 'vitest';
import { getContentType, encodeExportResponse, encodeRpcStatus } from '../../src/otlp/responses.ts';
import { referenceObject } from './reference.ts';

const text = (bytes: Uint8Array): string => Buffer.from(bytes).toString();

test('content types', () => {
  expect(getContentType('protobuf')).toBe('application/x-protobuf');
  expect(getContentType('json')).toBe('application/json');
});

describe('an answer to an export', () => {
  test('full success has no partial_success', () => {
    const success = { rejectedSpans: 0, message: '' };
    expect(encodeExportResponse('protobuf', success)).toHaveLength(0);
    expect(text(encodeExportResponse('json', success))).toBe('{}');
  });

  test.each([
    [
      { rejectedSpans: 3, message: 'span 0: trace id must be 16 bytes, not 8' },
      { rejectedSpans: '3', errorMessage: 'span 0: trace id must be 16 bytes, not 8' },
    ],
    [{ rejectedSpans: 2 ** 40, message: '' }, { rejectedSpans: '1099511627776' }],
    [{ rejectedSpans: 0, message: 'a warning, ü' }, { errorMessage: 'a warning, ü' }],
  ])('partial success %j', (partial, partialSuccess) => {
    expect(referenceObject('ExportTraceServiceResponse', encodeExportResponse('protobuf', partial))).toEqual({
      partialSuccess,
    });
    expect(JSON.parse(text(encodeExportResponse('json', partial)))).toEqual({ partialSuccess });
  });
});

test('the details of a google.rpc.Status: when to send again, which field is at fault', () => {
  const message = 'resourceSpans: must be an array';
  const status = { code: 3, message, retryAfterSeconds: 2, badField: 'resourceSpans' };
  const violation = { field: 'resourceSpans', description: message };
  expect(JSON.parse(text(encodeRpcStatus('json', status)))).toEqual({
    code: 3,
    message,
    details: [
      { '@type': 'type.googleapis.com/google.rpc.RetryInfo', retryDelay: '2s' },
      { '@type': 'type.googleapis.com/google.rpc.BadRequest', fieldViolations: [violation] },
    ],
  });
  const { details } = referenceObject('RpcStatus', encodeRpcStatus('protobuf', status)) as {
    details: { typeUrl: string; value: string }[];
  };
  const inside = details.map(({ typeUrl, value }) =>
    referenceObject(typeUrl.replace('type.googleapis.com/google.rpc.', ''), Buffer.from(value, 'base64')),
  );
  expect(inside).toEqual([{ retryDelay: { seconds: '2' } }, { fieldViolations: [violation] }]);
});

test.each([
  { code: 14, message: 'no leader: send it again' },
  { code: 3, message: '' },
  { code: 0, message: 'm' },
])('google.rpc.Status %j', (status) => {
  expect(JSON.parse(text(encodeRpcStatus('json', status)))).toEqual(status);
  const decoded = { code: 0, message: '', ...referenceObject('RpcStatus', encodeRpcStatus('protobuf', status)) };
  expect(decoded).toEqual(status);
});
