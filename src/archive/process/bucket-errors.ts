/** What an S3-compatible store answers when it refuses something, as a sentence that says what to do. */
import { ColdStorageError, PlaceError } from './place.ts';

interface Refusal {
  /** As the operator gave the place. */
  readonly place: string;
  readonly bucket: string;
  readonly region: string;
  readonly status: number;
  readonly body: string;
}

const valueIn = (xml: string, name: string): string | undefined =>
  new RegExp(`<${name}>([^<]*)</${name}>`).exec(xml)?.[1];

export function refusalOf({ place, bucket, region, status, body }: Refusal): PlaceError {
  const code = valueIn(body, 'Code') ?? '';
  // Glacier, or an archive tier of Intelligent-Tiering.
  if (code === 'InvalidObjectState')
    return new ColdStorageError(
      `${place} has moved this object to cold storage (${status}, ${code}): restore it, and exclude the archive from that lifecycle rule.`,
    );
  const right = valueIn(body, 'Region') ?? valueIn(body, 'BucketRegion');
  const sentence = {
    InvalidAccessKeyId: 'the store does not know the key in AWS_ACCESS_KEY_ID: correct it',
    SignatureDoesNotMatch: 'AWS_SECRET_ACCESS_KEY does not belong to AWS_ACCESS_KEY_ID: correct one of them',
    ExpiredToken: 'the credentials have expired: get new ones',
    InvalidToken: 'AWS_SESSION_TOKEN is wrong: correct it, or remove it if the key is permanent',
    AccessDenied: `these credentials may not do that: allow them to list, read, write and delete in ${bucket}`,
    NoSuchBucket: `the bucket ${bucket} does not exist: create it, or correct its name`,
    RequestTimeTooSkewed:
      'the clock of this machine differs from that of the store by many minutes: set the right time',
    PermanentRedirect: wrongRegion(region, right),
    AuthorizationHeaderMalformed: wrongRegion(region, right),
    IllegalLocationConstraintException: wrongRegion(region, right),
  }[code];
  const said = (valueIn(body, 'Message') ?? '').replace(/\.$/, '');
  const detail = [code, said].filter((part) => part !== '').join(': ') || 'no reason given';
  return new PlaceError(
    sentence === undefined
      ? `${place} cannot be used: the store answered ${status} (${detail}).`
      : `${place} cannot be used: ${sentence} (${status}, ${detail}).`,
  );
}

const wrongRegion = (region: string, right: string | undefined): string =>
  `the bucket is not in the region ${region}: set AWS_REGION${right === undefined ? ' to its region' : `=${right}`}`;
