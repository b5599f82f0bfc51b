/** The inputs of each job and test file, by which `make test-changed` finds those that a change concerns directly. */
import { dirname } from 'node:path';
import { listImports } from '../deep-files.ts';
import type { Job } from './jobs.ts';

const buildInputs = ['packaging/', 'bin/', 'package.json', 'package-lock.json', 'Makefile'];
const exporterInputs = ['src/api/otlp/', 'docs/integrations.md'];

/**
 * Inputs that imports and names do not reveal. Keys are prefixes of job IDs or test files. Values are prefixes of paths,
 * or suffixes if they start with `*`.
 */
const declaredInputs: Readonly<Record<string, readonly string[]>> = {
  packages: [...buildInputs, 'test/packages/', 'cluster/systemd/', 'cluster/chart/', 'docs/install.md'],
  containers: [...buildInputs, 'test/containers/', 'Dockerfile', 'cluster/compose.yaml', 'src/cli/dev/containers.ts'],
  'test/api/jaeger/': ['test/corpus/'],
  'test/api/zipkin/': ['test/corpus/'],
  'test/cli/import/': ['test/corpus/'],
  'test/cluster/': ['cluster/'],
  'test/fuzz/': ['test/fuzz/corpus/'],
  'test/interop/archive-engines': ['docs/retention.md', 'docs/archive-reference.md'],
  'test/interop/backup': ['src/backup/', 'src/cli/backup/', 'src/object-store/'],
  'test/interop/chart': ['cluster/chart/', 'cluster/k8s/'],
  'test/interop/collector': exporterInputs,
  'test/interop/kubernetes': ['cluster/k8s/'],
  'test/interop/linearizability': ['test/interop/linearizability', 'src/raft/', 'src/replication/'],
  'test/interop/openapi': ['src/api/v1/'],
  'test/interop/sdks': exporterInputs,
  'test/otlp/': ['test/corpus/'],
  'test/promises/': ['test/promises/'],
  'test/raft/': ['test/raft/scenarios/'],
  'test/sim/': ['test/sim/', 'src/raft/', 'src/replication/'],
  'test/store/blocks/': ['src/store/blocks/wasm/'],
  'test/store/packs/': ['src/store/packs/wasm/', 'test/store/packs/fixtures/'],
  'test/system/kubernetes': ['cluster/k8s/'],
  'test/system/quickstart': ['README.md'],
  'test/system/promtool': ['cluster/prometheus/'],
  'test/system/release-': ['test/releases/'],
  'test/system/systemd': ['cluster/systemd/'],
  'test/system/tutorial': ['docs/records.md'],
  'test/tooling/citations': ['*.md', 'src/'],
  'test/tooling/generated-pages': ['docs/', 'src/'],
  'test/tooling/links': ['*.md'],
  'test/tooling/manual': ['*.md'],
  'test/tooling/pipeline/required-jobs': ['docs/guarantees.md'],
  'test/tooling/plants': ['src/'],
  'test/ui/': ['*.css'],
  'test/ui/manual-site': ['*.md', '*.tsx', 'docs/'],
};

const matchesInput = (path: string, input: string): boolean =>
  input.startsWith('*') ? path.endsWith(input.slice(1)) : path.startsWith(input);

/** Whether the test itself, a helper beside it, or one of its declared inputs is among `changedFiles`. */
export function hasChangedInput(job: Job, changedFiles: readonly string[]): boolean {
  const imports = job.id === job.stage ? [] : listImports(job.id);
  const inputs = [
    job.id,
    ...imports.filter((path) => path.startsWith(`${dirname(job.id)}/`)),
    ...Object.entries(declaredInputs).flatMap(([prefix, paths]) => (job.id.startsWith(prefix) ? paths : [])),
  ];
  return changedFiles.some((path) => inputs.some((input) => matchesInput(path, input)));
}
