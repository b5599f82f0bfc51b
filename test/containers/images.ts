/**
 * Builds the images for these tests. The test environment cannot pull images, so the base image is assembled from
 * Debian's C and C++ library packages, which the base in Dockerfile also provides.
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { copyFileSync, mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { type Release, unpackRelease } from '../support/release.ts';

const root = join(import.meta.dirname, '../..');
const baseImage = 'quorate-test-base';

function runShell(script: string, directory = root): string {
  return execFileSync('bash', ['-euo', 'pipefail', '-c', script], {
    cwd: directory,
    encoding: 'utf8',
    stdio: ['ignore', 'pipe', 'pipe'],
  });
}

/** Builds an image from the files of Debian packages. `options` are passed to `docker import`. */
function buildFromPackages(name: string, packages: string, options = ''): void {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-base-'));
  try {
    runShell(
      `apt-get download libc6 ${packages}
       for package in *.deb; do dpkg --extract "$package" root; done
       tar --directory=root --create . | docker import ${options} - ${name}`,
      directory,
    );
  } finally {
    rmSync(directory, { recursive: true });
  }
}

/** Builds the image of the current version with `make image`, and returns its name. */
export function buildImage(): string {
  if (spawnSync('docker', ['image', 'inspect', baseImage]).status !== 0)
    buildFromPackages(baseImage, 'libgcc-s1 libstdc++6');
  runShell(`make image BASE=${baseImage}`);
  return 'quorate';
}

/**
 * The Dockerfile for a released version. It runs as the same user as the current image, because an upgrade reuses the
 * volume.
 */
const releaseDockerfile = `FROM ${baseImage}
COPY node package.json LICENSE /opt/quorate/
COPY lib /opt/quorate/lib
COPY --from=quorate /usr/lib/libatomic.so.1 /usr/lib/
COPY --chown=65532:65532 data /data
USER 65532:65532
ENV QUORATE_DATA=/data QUORATE_HTTP=0.0.0.0:4318 QUORATE_GRPC=0.0.0.0:4317
VOLUME /data
ENTRYPOINT ["/opt/quorate/node", "/opt/quorate/lib/main.js"]
CMD ["start"]
`;

/**
 * Builds an image of a released version, and returns its name. Call `buildImage` first, for the base image and libatomic.
 */
export function buildReleaseImage(release: Release): string {
  const image = `quorate-test:${release}`;
  const { program, remove } = unpackRelease(release);
  const context = dirname(program);
  try {
    mkdirSync(join(context, 'data'));
    copyFileSync(process.execPath, join(context, 'node'));
    writeFileSync(join(context, 'Dockerfile'), releaseDockerfile);
    runShell(`docker build --tag ${image} ${context}`);
  } finally {
    remove();
  }
  return image;
}

/** Builds a substitute for the Prometheus image in compose.yaml, and returns its name. */
export function buildPrometheusImage(): string {
  const image = 'quorate-test-prometheus';
  buildFromPackages(image, 'prometheus', `--change 'ENTRYPOINT ["/usr/bin/prometheus"]'`);
  return image;
}
