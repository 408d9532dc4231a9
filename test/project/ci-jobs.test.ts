import { execFileSync, spawn, spawnSync } from 'node:child_process'
import { once } from 'node:events'
import { getPriority } from 'node:os'
import { join } from 'node:path'
import { expect, it } from 'vitest'
import { isAlive } from '../e2e/deploy/process-tree.ts'

const ROOT = join(import.meta.dirname, '../..')

const JOBS = `
  setup tools 'echo installs tools'
  setup missing 'exit 1'
  job first tools 'false; echo goes on' 'fails alone'
  side_by_side
  job waits tools "until [ -e $scratch/sign ]; do sleep 0.05; done" 'needs its neighbor'
  job second tools "touch $scratch/sign; echo the reason >&2; exit 3" 'fails beside another'
  one_by_one
  job lacks 'tools missing' 'echo lacks nothing' 'needs a setup that fails'
  job last tools 'echo is last' 'passes'`

const bash = (jobs: string, names: readonly string[]): string[] => [
  ...['-euo', 'pipefail', '-c', `source "${join(ROOT, '.ci/jobs.sh')}"\ncd "$scratch"\n${jobs}\nrun_jobs "$@"`, 'run'],
  ...names,
]

function run(names: readonly string[], jobs = JOBS, env = {}) {
  const ran = spawnSync('bash', bash(jobs, names), { encoding: 'utf8', env: { ...process.env, ...env } })
  const rows = ran.stdout.matchAll(/^(\w+) +(passed|FAILED|not run) +(?:\d+|-)$/gm)
  return { ...ran, table: Array.from(rows, ([, name, result]) => `${name} ${result}`) }
}

it('the CI runner runs the remaining jobs after one job fails', () => {
  const { status, stdout, table } = run(['--all'])
  expect(status).toEqual(1)
  expect(table.join(', ')).toEqual(
    'tools passed, missing FAILED, first FAILED, waits passed, second FAILED, lacks not run, last passed',
  )
  expect(stdout).toMatch(/== second printed\nthe reason\n.*is last.*Not passed, .*: missing first second lacks\n$/s)
  expect(stdout).not.toMatch(/goes on|lacks nothing/)
  expect(stdout.match(/installs tools/g)).toHaveLength(1)
})

it('the CI runner repeats the end of a failed log after the last job', () => {
  const { stdout } = run(['--all'], JOBS.replace('echo the reason', 'seq 500; echo the reason'))
  expect(stdout).toMatch(/is last.*== second ended with\n(\d+\n){79}the reason\n\njob +result/s)
  expect(stdout.match(/ended with/g)).toHaveLength(1)
})

it('the CI runner repeats the end of a failed job that ran alone', () => {
  const { stdout } = run(['first', 'last'], JOBS.replace('false;', 'seq 50; echo the reason >&2; false;'))
  expect(stdout).toMatch(/== first starts\n(\d+\n){50}the reason\n-- first: FAILED/)
  expect(stdout).toMatch(/is last.*== first ended with\n(\d+\n){50}the reason\n\njob +result/s)
})

it('the CI runner runs only the requested jobs and their setup steps', () => {
  expect(run(['last'])).toMatchObject({ status: 0, table: ['tools passed', 'last passed'] })
  expect(run(['last', 'first'])).toMatchObject({ status: 1, table: ['tools passed', 'first FAILED', 'last passed'] })
})

const GATED = `
  setup tools 'echo ran tools'
  job whole '' 'echo ran whole' 'is short'
  job thinned '' 'echo ran every plan' 'is long'
  job rare tools 'echo ran rare' 'seldom fails'
  gate thinned 'echo ran a sample' 'most plans'
  gate whole`

it.each([
  [[], ['whole', 'a sample']],
  [['--gate'], ['whole', 'a sample']],
  [['--gate', 'thinned'], ['a sample']],
  [['thinned'], ['every plan']],
  [['--all'], ['tools', 'whole', 'every plan', 'rare']],
])('with the arguments %j, the CI runner runs %j', (names, expected) => {
  const { status, stdout } = run(names, GATED)
  expect(stdout.match(/(?<=^ran ).*/gm)).toEqual(expected)
  expect(status).toBe(0)
})

it('only the gate ends with a table of what it has left out', () => {
  expect(run([], GATED).stdout).toMatch(
    /left out.*\nthinned +most plans\nrare +the whole job: seldom fails\n\nAll passed/,
  )
  expect(run(['--all'], GATED).stdout).not.toContain('left out')
})

it('the gate fails if its form of a job fails', () => {
  const failing = GATED.replace('echo ran a sample', 'exit 3')
  expect(run([], failing)).toMatchObject({ status: 1, table: ['whole passed', 'thinned FAILED'] })
})

it.each([
  ['--gate rare', 'not part of the gate'],
  ['--all rare', 'Use --all or --list alone'],
])('the CI runner rejects `%s`', (line, advice) => {
  expect(run(line.split(' '), GATED)).toMatchObject({ status: 2, stdout: '', stderr: expect.stringContaining(advice) })
})

it('the CI runner gives the first of several concurrent jobs a higher CPU priority than the others', () => {
  const job = (name: string) => `job ${name} '' 'echo niceness of ${name}: $(ps -o nice= -p $$)' 'passes'`
  const jobs = ['side_by_side', job('a'), job('b'), job('c'), 'one_by_one', job('d')].join('\n')
  const nicenessOf = (names: string[]) => {
    const lines = run(names, jobs).stdout.matchAll(/^niceness of (\w): (-?\d+)$/gm)
    return Object.fromEntries(Array.from(lines, ([, name, niceness]) => [name, Number(niceness)]))
  }
  const normal = getPriority()
  const nicer = Math.min(normal + 5, 19)
  expect(nicenessOf(['--all'])).toEqual({ a: normal, b: nicer, c: nicer, d: normal })
  expect(nicenessOf(['c'])).toEqual({ c: normal })
})

it.each(['lats', 'tools', ''])('the CI runner rejects the invalid job name "%s"', (name) => {
  expect(run(['last', name])).toMatchObject({ status: 2, stdout: '', stderr: expect.stringContaining('first waits') })
})

it.each(['echo more >>plot', 'rm plot'])('the CI runner fails if a job changes a tracked file: %s', (change) => {
  const jobs = `
    git init -q && touch plot && git add plot
    git -c user.name=test -c user.email=test@example.com commit -qnm test --no-gpg-sign
    echo uncommitted >plot
    job keeps '' 'touch untracked' 'passes'
    job draws '' '${change}' 'passes too'`
  expect(run(['keeps'], jobs)).toMatchObject({ status: 0, table: ['keeps passed'] })
  expect(run(['draws'], jobs)).toMatchObject({ status: 1, table: ['draws passed', 'unchanged FAILED'] })
})

const HANGS = `job hangs '' 'echo has begun; tail -f /dev/null | cat' 'never ends'`

it('the CI runner kills a hanging job at the timeout, and prints its processes', () => {
  const { status, stdout } = run(['--all'], HANGS, { JOB_LIMIT_SECONDS: '1' })
  expect(status).toEqual(1)
  expect(stdout).toEqual(expect.stringMatching(/hangs was stopped.*_ tail -f \/dev\/null\n/s))
})

it.each(['SIGINT', 'SIGTERM', 'SIGHUP'] as const)(
  'after %s, the CI runner stops all of a job, and shows its last output',
  async (signal) => {
    // The job's parent is `timeout`, which passes no signal on until it has begun to wait.
    const job = `job cleans '' '
    sleep 300 &
    trap "sleep 0.3 || :; echo has cleaned; exit" TERM
    until [[ $(ps -o stat= -p $PPID) = S* && $(ps -o comm= -p $!) = sleep ]]; do :; done
    echo has begun $!
    while ((SECONDS < 300)); do sleep 0.1 || :; done' 'outlasts the test'`
    const child = spawn('bash', bash(job, ['--all']), { detached: true })
    let printed = ''
    child.stdout.on('data', (text) => {
      printed += text
      if (String(text).includes('has begun')) process.kill(-Number(child.pid), signal)
    })
    expect(await once(child, 'close')).toEqual([130, null])
    const [, pid = ''] = /has begun (\d+)/.exec(printed) ?? []
    expect(printed).toMatch(/has begun \d+\n.*has cleaned/s)
    await expect.poll(() => isAlive(pid)).toBe(false)
  },
)

it('`.ci/run --list` prints the job names in the first column', () => {
  const listed = execFileSync('bash', ['.ci/run', '--list'], { cwd: ROOT, encoding: 'utf8' })
  expect(listed).toMatch(/^check +\S.*\ntests +\S.*\n([a-z-]+ +\S.*\n)+$/)
})

it.each([
  ['model', /^seed (\d+): run test:source -- test\/model test\/integration\/hostile$/m],
  ['chaos', /^seed : run chaos -- --minutes 10 --seed (\d+)$/m],
  ['order', /^seed (\d+): test -- --maxWorkers 1$/m],
])('the weekly %s test gets a new seed, and a failure ends with the command that repeats it', (test, started) => {
  const script = `npm() { echo "seed $MODEL_SEED$SHUFFLE_SEED: $*"; return 3; }; export -f npm; bash .ci/explore.sh ${test}`
  const env = { ...process.env, MODEL_SEED: '', SHUFFLE_SEED: '', GITHUB_STEP_SUMMARY: '' }
  const seeds = [1, 2].map(() => {
    const { status, stdout } = spawnSync('bash', ['-c', script], { cwd: ROOT, encoding: 'utf8', env })
    const [, seed] = started.exec(stdout) ?? []
    expect(status).toEqual(3)
    expect(stdout).toEqual(expect.stringMatching(`To repeat this run.*[= ]${seed}\\b.*\\n$`))
    return seed
  })
  expect(seeds[0]).not.toBe(seeds[1])
})
