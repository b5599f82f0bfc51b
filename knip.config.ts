/**
 * Configures the check for unused files, exports and dependencies. The entries are the files that users, make and tests
 * execute.
 */
import type { KnipConfig } from 'knip';

const config: KnipConfig = {
  entry: [
    'src/cli/quorate.ts!',
    'src/cli/dev/bootstrap.ts!',
    'src/cli/dev/library.ts!',
    'src/cli/commands/data/verify-worker.ts!',
    'src/compute-worker.ts!',
    'src/api/json/json-worker.ts!',
    'src/archive/process/duckdb-worker.ts!',
    'src/archive/process/reading-worker.ts!',
    'src/archive/process/writing-worker.ts!',
    'ui/main.tsx',
    'ui/manual/main.ts',
    'ui/vite.config.ts',
    'bench/main.ts',
    'bench/capacity/main.ts',
    'bench/capacity/measure.ts',
    'bench/backup.ts',
    'bench/backup-age.ts',
    'bench/journal-age.ts',
    'bench/archive-files.ts',
    'bench/log-records.ts',
    'bench/memory-plateau.ts',
    'bench/hidden-faults/detect-in-api.ts',
    'bench/profiling/profile.ts',
    'bench/scale/main.ts',
    'bench/starts.ts',
    'bench/workers.ts',
    'packaging/manifest.ts',
    'demo/{main,mode-ap}.ts',
    'test/fuzz/main.ts',
    'test/interop/exporter-retries.ts',
    'test/model/main.ts',
    'test/sim/find-plant-seeds.ts',
    'test/sim/main.ts',
    'test/releases/record.ts',
    'test/soak/main.ts',
    'test/store/packs/make-fixture.ts',
    'test/tooling/*.ts',
    'test/tooling/pipeline/run-{all,ci}.ts',
    // Loaded by --import.
    'test/{model,soak}/preload.ts',
    'test/system/fake-node.ts',
    // Run as a child process.
    'test/sim/worker.ts',
  ],
  project: [
    'src/**/*.ts!',
    '!src/*/*/wasm/**',
    'packaging/**/*.ts',
    'bench/**/*.ts',
    'demo/**/*.ts',
    'ui/**/*.{ts,tsx}',
    'test/**/*.ts',
  ],
  // The WebAssembly sources, which are not analyzed, import some of these constants.
  ignoreIssues: { 'src/store/packs/pack-constants.ts': ['exports'] },
  ignoreExportsUsedInFile: { interface: true, type: true },
  // Provides the Node.js binary (bin/pinned-node).
  ignoreDependencies: ['pinned-node'],
  ignoreBinaries: [
    'dpkg-deb',
    'etcd',
    'fallocate',
    'promtool',
    'mount',
    'nats-server',
    'nsenter',
    'script',
    'systemd-nspawn',
    'umount',
    'unshare',
  ],
};

export default config;
