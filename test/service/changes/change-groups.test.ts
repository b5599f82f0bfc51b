/** Symptoms of one cause are reported as one change. */
import { expect, test } from 'vitest';
import { Visibility } from '../../../src/query/visibility.ts';
import type { CallChange } from '../../../src/service/changes/change-detection.ts';
import { groupChangesByCause } from '../../../src/service/changes/change-groups.ts';

const createChange = (service: string, version: string, callee: string | null): CallChange =>
  ({
    ...{ kind: 'failed', operation: { service, callee }, start: 10, end: 20 },
    attribute: { key: 'service.version', value: version, isResourceAttribute: true },
  }) as CallChange;

const countGroups = (...changes: readonly CallChange[]): number =>
  groupChangesByCause(changes, new Map(), Visibility.all).length;

test("merges a caller's failures into the failing version of its callee, but not two versions of one service", () => {
  const failing = createChange('documents', '7.36.0', null);
  expect(countGroups(failing, createChange('statements', '3.16.0', 'documents'))).toBe(1);
  expect(countGroups(failing, createChange('documents', '7.35.2', null))).toBe(2);
});
