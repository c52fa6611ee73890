namespace DivCo.Cli.Output;

internal enum MessageKind
{
    /// <summary>A new state or step of a sweep or a trial. The command's JSON output has these facts too.</summary>
    Progress,
    Notice,
    Warning,
    Error,

    /// <summary>The live table for a <see cref="CallerScreen"/>. It replaces the last one, and is empty at the end.</summary>
    Table,

    /// <summary>A line that ends with an address that logs a browser in. A caller must not store it.</summary>
    Login,
}
