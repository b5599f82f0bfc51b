/** Reads the environment variables and the profile that configure AWS tools. */
import { loadSharedConfigFiles } from '@smithy/shared-ini-file-loader';

export type Environment = Readonly<Record<string, string | undefined>>;

/** Each lookup returns undefined for a missing or empty value. */
export interface AwsConfig {
  readonly profileName: string;
  /** The paths of the profile files, if environment variables override them. */
  readonly profilePaths: { readonly filepath?: string; readonly configFilepath?: string };
  readonly getEnv: (name: string) => string | undefined;
  /** A nested setting has a dot in its name: `s3.addressing_style`. */
  readonly getProfileSetting: (name: string) => string | undefined;
  /** A setting in the `services` section that the profile refers to. */
  readonly getServiceSetting: (name: string) => string | undefined;
}

/**
 * Removes what tools add around a value: the final newline of a Kubernetes Secret made from a file, the carriage return
 * or byte order mark of a Windows editor, and the quotes that `docker run --env-file` keeps.
 */
export const normalizeValue = (value: string | undefined): string | undefined =>
  value
    ?.trim()
    .replace(/^(["'])(.*)\1$/s, '$2')
    .trim() || undefined;

/** Rereads the files on every call, because keys can be rotated while a node runs. */
export async function loadAwsConfig(environment: Environment): Promise<AwsConfig> {
  const getEnv = (name: string): string | undefined => normalizeValue(environment[name]);
  const profileName = getEnv('AWS_PROFILE') ?? 'default';
  const [filepath, configFilepath] = [getEnv('AWS_SHARED_CREDENTIALS_FILE'), getEnv('AWS_CONFIG_FILE')];
  const profilePaths = {
    ...(filepath !== undefined && { filepath }),
    ...(configFilepath !== undefined && { configFilepath }),
  };
  const { configFile, credentialsFile } = await loadSharedConfigFiles({ ignoreCache: true, ...profilePaths });
  const settings = { ...configFile[profileName], ...credentialsFile[profileName] };
  const getProfileSetting = (name: string): string | undefined => normalizeValue(settings[name]);
  const servicesSection = configFile[`services.${getProfileSetting('services')}`];
  return {
    profileName,
    profilePaths,
    getEnv,
    getProfileSetting,
    getServiceSetting: (name) => normalizeValue(servicesSection?.[name]),
  };
}
