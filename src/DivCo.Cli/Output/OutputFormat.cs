namespace DivCo.Cli.Output;

internal enum OutputFormat
{
    Text,
    Json,
}
