/**
 * Tests every source of bucket credentials against loopback mocks. The instance metadata address is redirected in all
 * tests.
 */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, test, vi } from 'vitest';
import type { BucketStore } from '../../src/object-store/bucket-store.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { createErrorResponse, MockBucket } from './mock-bucket.ts';
import { MockIdentity } from './mock-identity.ts';

let [bucket, identity] = [new MockBucket(), new MockIdentity()];
let [directory, identityUrl] = ['', ''];
/** The access key ID and the session token of each request to the bucket. */
let signers: string[] = [];

beforeEach(async () => {
  [bucket, identity, signers] = [new MockBucket(), new MockIdentity(), []];
  [directory, identityUrl] = [createTestDirectory('credentials'), await identity.listen()];
  // The SDK reads these variables from `process.env`.
  vi.stubEnv('AWS_EC2_METADATA_SERVICE_ENDPOINT', identityUrl);
  vi.stubEnv('AWS_ENDPOINT_URL_STS', identityUrl);
  bucket.override = ({ headers }) => {
    signers.push(
      `${/Credential=([^/]+)/.exec(headers.authorization ?? '')?.[1]} ${String(headers['x-amz-security-token'] ?? '-')}`,
    );
    return null;
  };
});
afterEach(() => {
  vi.unstubAllEnvs();
  vi.useRealTimers();
  bucket.close();
  identity.close();
});

function writeFile(name: string, content: string): string {
  writeFileSync(join(directory, name), content);
  return join(directory, name);
}

const open = (variables: NodeJS.ProcessEnv): Promise<BucketStore> =>
  bucket.listen(directory, { AWS_ACCESS_KEY_ID: undefined, AWS_SECRET_ACCESS_KEY: undefined, ...variables });
const readObject = (store: BucketStore): Promise<unknown> => store.read('key', 0, 1);
const getReadError = (store: BucketStore): Promise<string> => readObject(store).then(() => 'no error', String);

const role = 'arn:aws:iam::111122223333:role/quorate';
const baseProfile = '[profile base]\naws_access_key_id = BASE\naws_secret_access_key = base-secret\n';
const sources = {
  'web identity': () => ({ AWS_WEB_IDENTITY_TOKEN_FILE: writeFile('token', 'web-token\n'), AWS_ROLE_ARN: `${role}\n` }),
  'EKS Pod Identity': () => ({
    AWS_CONTAINER_CREDENTIALS_FULL_URI: `${identityUrl}/v1/credentials`,
    AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE: writeFile('token', 'pod-token\r\n'),
  }),
  'an instance role': () => ({ AWS_EC2_METADATA_DISABLED: 'false' }),
  'an assumed role': () => ({
    AWS_CONFIG_FILE: writeFile('config', `[default]\nrole_arn = ${role}\nsource_profile = base\n${baseProfile}`),
  }),
  'a profile with web identity': () => ({
    AWS_PROFILE: 'eks',
    AWS_CONFIG_FILE: writeFile(
      'config',
      `[profile eks]\nrole_arn = ${role}\nweb_identity_token_file = ${writeFile('token', 'web-token')}\n`,
    ),
  }),
};

test.for([
  ['web identity', 'web-token'],
  ['EKS Pod Identity', 'pod-token'],
  ['an instance role', 'instance-token'],
  ['an assumed role', 'BASE'],
  ['a profile with web identity', 'web-token'],
] as const)('credentials from %s are cached, and renewed before they expire', async ([source, presented]) => {
  vi.useFakeTimers({ toFake: ['Date'] });
  const store = await open(sources[source]());
  await Promise.all([readObject(store), readObject(store)]);
  vi.advanceTimersByTime(54 * 60_000);
  await readObject(store);
  vi.advanceTimersByTime(2 * 60_000);
  await readObject(store);
  expect(signers).toEqual(['TEMP1 session-1', 'TEMP1 session-1', 'TEMP1 session-1', 'TEMP2 session-2']);
  expect(identity.presentedIdentities).toEqual([presented, presented]);
});

test('credential_process provides credentials, and its failure does not reveal its command', async () => {
  const output = writeFile('output', JSON.stringify({ Version: 1, AccessKeyId: 'PROCESS', SecretAccessKey: 'secret' }));
  const config = writeFile('config', '[default]\ncredential_process = sh -c false hunter2\n');
  const store = await open({ AWS_CONFIG_FILE: config });
  expect(await getReadError(store)).toMatch(/profile default: credential_process failed$/);
  writeFile('config', `[default]\ncredential_process = cat ${output}\n`);
  await readObject(store);
  expect(signers).toEqual(['PROCESS -']);
});

test('a failed renewal keeps the credentials until they expire, and a rotated token is read again', async () => {
  vi.useFakeTimers({ toFake: ['Date'] });
  const store = await open(sources['web identity']());
  await readObject(store);
  identity.failure = {
    status: 400,
    body: '<ErrorResponse><Error><Code>ExpiredTokenException</Code><Message>web-token is old</Message></Error></ErrorResponse>',
  };
  vi.advanceTimersByTime(57 * 60_000);
  await readObject(store);
  vi.advanceTimersByTime(4 * 60_000);
  expect(await getReadError(store)).toMatch(/AWS_WEB_IDENTITY_TOKEN_FILE: ExpiredTokenException: \*\*\* is old/);
  identity.failure = null;
  writeFile('token', 'rotated');
  await readObject(store);
  expect([signers, identity.presentedIdentities.at(-1)]).toEqual([
    ['TEMP1 session-1', 'TEMP1 session-1', 'TEMP2 session-2'],
    'rotated',
  ]);
});

test('renews unexpired credentials that the store rejects, even during a request for which status 400 is not an error', async () => {
  const store = await open(sources['EKS Pod Identity']());
  await store.putBytes('key', Buffer.from('spans'));
  await store.remove('key');
  bucket.override = ({ headers }) =>
    headers['x-amz-security-token'] === 'session-1' ? createErrorResponse(400, 'ExpiredToken') : null;
  await store.removeAllVersions('key');
  expect(bucket.versions).toEqual([]);
});

test('a broken source is reported, instead of falling back to the instance role', async () => {
  const store = await open({
    ...sources['an instance role'](),
    AWS_WEB_IDENTITY_TOKEN_FILE: join(directory, 'absent'),
    AWS_ROLE_ARN: role,
  });
  expect(await getReadError(store)).toMatch(/AWS_WEB_IDENTITY_TOKEN_FILE: ENOENT/);
  expect([identity.presentedIdentities, signers]).toEqual([[], []]);
});

test('sends no request if there is no source of credentials', async () => {
  expect(await getReadError(await open({}))).toContain('no credentials found for s3://traces: set AWS_ACCESS_KEY_ID');
  expect([identity.presentedIdentities, signers]).toEqual([[], []]);
});

test.for(['KEY\n', 'KEY\r\n', '\ufeffKEY', ' KEY ', '"KEY"', "'KEY'\n"])(
  'strips whitespace, quotes and byte order marks from the value %j',
  async (value) => {
    const variables = {
      AWS_ACCESS_KEY_ID: value,
      AWS_SECRET_ACCESS_KEY: value,
      AWS_SESSION_TOKEN: value,
      AWS_REGION: value.replace('KEY', 'eu-west-1'),
    };
    await readObject(await open(variables));
    expect(signers).toEqual(['KEY KEY']);
  },
);

test('a credentials file from a Windows editor works, and takes effect without a restart', async () => {
  const write = (key: string): string =>
    writeFile('credentials', `\ufeff[default]\r\naws_access_key_id = "${key}" \r\naws_secret_access_key=secret\r\n`);
  const store = await open({ AWS_SHARED_CREDENTIALS_FILE: write('FIRST') });
  await readObject(store);
  write('SECOND');
  await readObject(store);
  expect(signers).toEqual(['FIRST -', 'SECOND -']);
});

const keys = { AWS_ACCESS_KEY_ID: 'KEY', AWS_SECRET_ACCESS_KEY: 'hunter2' };
test.for<[string, () => NodeJS.ProcessEnv, RegExp]>([
  [
    'a line break in the session token',
    () => ({ ...keys, AWS_SESSION_TOKEN: 'hunter2\nhunter2' }),
    /session token .* line break/,
  ],
  [
    'a line break in the secret',
    () => ({ ...keys, AWS_SECRET_ACCESS_KEY: 'hunter2\nhunter2' }),
    /secret access key .* line break/,
  ],
  ['a key without a secret', () => ({ AWS_ACCESS_KEY_ID: 'hunter2' }), /no AWS_SECRET_ACCESS_KEY/],
  [
    'credentials in the endpoint',
    () => ({ ...keys, AWS_ENDPOINT_URL: 'http://KEY:hunter2@127.0.0.1:1' }),
    /must not contain credentials/,
  ],
  [
    'a store that echoes the token',
    () => ({ ...keys, AWS_SESSION_TOKEN: 'hunter2' }),
    /AWS_SESSION_TOKEN is invalid.*bad \*\*\*/,
  ],
  ['a truncated response with credentials', sources['EKS Pod Identity'], /not valid JSON/],
])('the error for %s names the cause, but not the secret', async ([, variables, cause]) => {
  identity.failure = { status: 200, body: '{"Token": hunter2' };
  bucket.override = () => ({
    status: 400,
    body: '<Error><Code>InvalidToken</Code><Message>bad hunter2</Message></Error>',
  });
  const error = await getReadError(await open(variables()));
  expect(error).toMatch(cause);
  expect(error).not.toContain('hunter2');
});

test("an unknown profile is an error, but an empty one selects the container's role", async () => {
  const store = await open({
    ...sources['EKS Pod Identity'](),
    AWS_PROFILE: 'archive',
    AWS_CONFIG_FILE: writeFile('config', baseProfile),
  });
  expect(await getReadError(store)).toContain('AWS_PROFILE is "archive"');
  expect(signers).toEqual([]);
  writeFile('config', '[profile archive]\n');
  await readObject(store);
  expect(signers).toEqual(['TEMP1 session-1']);
});

test('an unknown profile causes one warning if the environment has keys', async () => {
  using emitWarning = vi.spyOn(process, 'emitWarning').mockReturnValue();
  const store = await open({ AWS_PROFILE: 'unused', AWS_ACCESS_KEY_ID: 'KEY', AWS_SECRET_ACCESS_KEY: 'secret' });
  await readObject(store);
  await readObject(store);
  expect(signers).toEqual(['KEY -', 'KEY -']);
  expect(emitWarning.mock.calls).toEqual([[expect.stringContaining('"unused"')]]);
});
