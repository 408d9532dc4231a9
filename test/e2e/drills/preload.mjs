import { writeSync } from 'node:fs'

// The command lives in the time of its drill, and says how much memory it needed.
const { now } = Date
Date.now = () => now() + Number(process.env.DRILL_SKIPPED_MS)
process.on('exit', () => writeSync(2, `peak ${process.resourceUsage().maxRSS} KB\n`))
