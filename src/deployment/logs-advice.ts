/** Goes with each command that prints a function's log. They all call `FilterLogEvents`, which that class rejects. */
export const LOGS_INSIGHTS = 'For a log group of the class Infrequent Access, use Logs Insights.'
