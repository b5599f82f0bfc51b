/** `--ca-file` adds to the CAs that `quorate archive write` trusts for a bucket. */
import { once } from 'node:events';
import { writeFileSync } from 'node:fs';
import { type AddressInfo, connect } from 'node:net';
import { join } from 'node:path';
import { pipeline } from 'node:stream';
import { createServer } from 'node:tls';
import { expect, onTestFinished, test } from 'vitest';
import { TestNode } from '../../../api/test-node.ts';
import { createBucketEnvironment, MockBucket } from '../../../object-store/mock-bucket.ts';
import { TestAuthority } from '../../../support/certificates.ts';
import { createTestDirectory } from '../../../support/fixtures.ts';
import { runCli } from '../../run-quorate.ts';

test.each(['default', 'cluster'] as const)('with --ca-file, a bucket may use the %s CA', async (issuer) => {
  const [directory, bucket, node] = [createTestDirectory('tls'), new MockBucket(), await TestNode.start()];
  onTestFinished(() => node.stop());
  await bucket.listen(directory);
  onTestFinished(() => bucket.close());
  const authorities = { default: await TestAuthority.create(), cluster: await TestAuthority.create() };
  for (const [name, { certificate }] of Object.entries(authorities)) writeFileSync(join(directory, name), certificate);
  const { certificate: cert, key } = await authorities[issuer].issueNodeCertificate('bucket');
  const proxy = createServer({ cert, key }, (socket) => {
    pipeline(socket, connect(bucket.port, '127.0.0.1'), socket, () => undefined);
  });
  await once(proxy.listen(0, '127.0.0.1'), 'listening');
  onTestFinished(() => void proxy.close());
  const { code, stderr } = await runCli(
    ['archive', 'write', '--url', node.url, '--to', 's3://traces', '--ca-file', join(directory, 'cluster')],
    {
      ...createBucketEnvironment(`https://127.0.0.1:${(proxy.address() as AddressInfo).port}`),
      NODE_EXTRA_CA_CERTS: join(directory, 'default'),
    },
  );
  expect(code, stderr).toBe(0);
});
