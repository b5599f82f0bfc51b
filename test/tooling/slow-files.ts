/**
 * Test files that `make test` omits in order to finish within five minutes on two cores. Most of them start many
 * processes or clusters. CI and `make test-all` always run them, through `make test FULL=1`.
 */
export const slowFiles: readonly string[] = [
  'test/api/auth/sign-in/provider-variants.test.ts',
  'test/api/deletion/tenant-deletions.test.ts',
  'test/api/json/json-codec.test.ts',
  'test/api/otlp/grpc-server.test.ts',
  'test/api/query/trace-pages.test.ts',
  'test/api/tempo/query-equivalence.test.ts',
  'test/cli/commands.test.ts',
  'test/cli/commands/archive/archive-write.test.ts',
  'test/cli/commands/auth/token-create.test.ts',
  'test/cli/commands/data/backup.test.ts',
  'test/cli/commands/data/import.test.ts',
  'test/cli/commands/data/tenants.test.ts',
  'test/cli/commands/data/verify-cluster.test.ts',
  'test/cli/commands/data/verify.test.ts',
  'test/cli/commands/trace/trace-search.test.ts',
  'test/cli/log.test.ts',
  'test/config/config-files.test.ts',
  'test/gateway/federation/cell-changes.test.ts',
  'test/gateway/federation/deletion-plan.test.ts',
  'test/gateway/federation/federated-reads.test.ts',
  'test/gateway/federation/single-cell.test.ts',
  'test/replication/transport/peer-tls.test.ts',
  'test/service/changes/confirmed-changes.test.ts',
  'test/sim/simulation.test.ts',
  'test/stories/corrupt-entry.test.ts',
  'test/stories/exporters.test.ts',
];
