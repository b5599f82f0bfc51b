import { dirname, relative } from 'node:path';
import { expect, test } from 'vitest';
import { checkImport, modules } from './layering.ts';

/** `target` is a package, or a path below src/. */
function isAllowed(file: string, target: string): boolean {
  const specifier = target.endsWith('.ts') ? `./${relative(dirname(file), target)}` : target;
  return checkImport(`src/${file}`, specifier) === undefined;
}

test.each(modules)('%s cannot import a later module', (name) => {
  const later = modules.slice(modules.indexOf(name) + 1);
  expect(later.filter((other) => isAllowed(`${name}/a.ts`, `${other}/b.ts`))).toEqual([]);
  expect(isAllowed(`${name}/a.ts`, `${name}/b.ts`)).toBe(true);
});

test.each(['raft', 'store', 'store/log', 'replication', 'replication/ap', 'query', 'archive', 'service', 'recovery'])(
  '%s cannot do I/O except through the platform interfaces',
  (directory) => {
    const io = [
      'fs',
      'node:fs',
      'node:timers',
      'node:zlib',
      'node:crypto',
      'node:net',
      'level',
      'platform/real/clock.ts',
    ];
    expect(io.filter((target) => isAllowed(`${directory}/a.ts`, target))).toEqual([]);
  },
);

test.each([
  ['raft/a.ts', 'common/limits.ts', false],
  ['otlp/a.ts', 'platform/digest.ts', true],
  ['otlp/a.ts', 'platform/clock.ts', false],
  ['otlp/agents/a.ts', 'otlp/redaction/redactor.ts', false],
  ['store/a.ts', 'raft/types.ts', true],
  ['store/a.ts', 'raft/message.ts', false],
  ['store/blocks/a.ts', 'store/log/entry.ts', false],
  ['store/log/a.ts', 'store/index/postings.ts', false],
  ['store/index/a.ts', 'store/log/entry.ts', true],
  ['replication/transport/a.ts', 'store/log/entry.ts', true],
  ['replication/transport/a.ts', 'store/log/block-log.ts', false],
  ['replication/replica/a.ts', 'store/log/block-log.ts', true],
  ['replication/replica/a.ts', 'replication/log-group.ts', false],
  ['replication/maintenance/a.ts', 'replication/membership/peers.ts', false],
  ['query/a.ts', 'replication/log-group.ts', false],
  ['service/a.ts', 'replication/membership/peers.ts', true],
  ['service/a.ts', 'archive/process/parquet/parquet.ts', false],
  ['api/a.ts', 'node.ts', false],
  ['api/query/a.ts', 'api/v1/read-routes.ts', true],
  ['api/v1/a.ts', 'api/parameters/time-range.ts', true],
  ['api/v1/a.ts', 'api/query/freshness.ts', false],
  ['api/v1/a.ts', 'api/admin/hold-routes.ts', false],
  ['api/v1/schemas/a.ts', 'api/deletion/deletion-routes.ts', false],
  ['api/parameters/a.ts', 'api/query/freshness.ts', false],
  ['api/parameters/a.ts', 'api/v1/route.ts', false],
  ['backup/a.ts', 'object-store/bucket-store.ts', true],
  ['backup/a.ts', 'api/v1/client-types.ts', false],
  ['backup/a.ts', 'undici', false],
  ['node.ts', 'gateway/cell.ts', false],
])('%s importing %s is allowed: %s', (file, target, expected) => {
  expect(isAllowed(file, target)).toBe(expected);
});

test.each([...modules.map((name) => `${name}/a.ts`), 'cli/dev/a.ts', 'node.ts'])(
  '%s cannot import from cluster/',
  (file) => expect(isAllowed(file, '../cluster/b.ts')).toBe(false),
);

test.each(['cli/command.ts', 'cli/dev/local-cluster.ts'])('cluster/ cannot import %s', (target) => {
  expect(checkImport('cluster/a.ts', `../src/${target}`)).toContain('must not import');
});
