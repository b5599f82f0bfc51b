/**
 * Differential test of the OTLP JSON decoder against json-reference.ts. Both must return the same bytes, or both must
 * reject the input.
 */
import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { corruptDocumentArbitrary, documentArbitrary, spanDocumentArbitrary } from './json-documents.ts';
import { type Agreement, compareJsonDecoders } from './json-reference.ts';

/** Compares the decoders on `numRuns` inputs, and counts the outcomes. */
async function compareDecoders(
  texts: fc.Arbitrary<string | Uint8Array>,
  numRuns: number,
): Promise<Record<Agreement, number>> {
  const seen = { accepted: 0, rejected: 0, 'not compared': 0 };
  await fc.assert(
    fc.property(texts, (text) => {
      seen[compareJsonDecoders(Buffer.from(text as Uint8Array))] += 1;
    }),
    { numRuns },
  );
  return seen;
}

test('agrees with the reference on documents generated from the schema, in any notation', async () => {
  const { accepted, rejected } = await compareDecoders(fc.oneof(documentArbitrary, spanDocumentArbitrary), 700);
  expect(accepted).toBeGreaterThan(150);
  expect(rejected).toBeGreaterThan(40);
});

test('agrees with the reference on documents with changed, inserted and removed bytes', async () => {
  const { accepted, rejected } = await compareDecoders(corruptDocumentArbitrary, 1_000);
  expect(accepted).toBeGreaterThan(30);
  expect(rejected).toBeGreaterThan(150);
});

test('agrees with the reference on arbitrary JSON and arbitrary bytes', async () => {
  await compareDecoders(fc.json(), 500);
  await compareDecoders(fc.uint8Array({ maxLength: 40 }), 500);
});
