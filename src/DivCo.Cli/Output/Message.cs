namespace DivCo.Cli.Output;

/// <summary>Something that a command tells its user, besides its result.</summary>
/// <param name="Text">The message without its field and its place.</param>
internal sealed record Message(MessageKind Kind, string Text)
{
    /// <summary>Path of the field that the message is about, such as <c>trial.steps</c>. Null if it's about no single field.</summary>
    public string? Field { get; init; }

    /// <summary>The sweep file that has the field, with a line and a column. Null if no file has it.</summary>
    public string? File { get; init; }

    public int? Line { get; init; }

    public int? Column { get; init; }

    /// <summary>Formats the message for people. With a file, it looks like a compiler's error, so that editors can jump to its place.</summary>
    public override string ToString()
    {
        var text = Field is null ? Text : $"{Field}: {Text}";
        if (File is not null)
        {
            return $"{File}:{Line}:{Column}: {Kind.ToString().ToLowerInvariant()}: {text}";
        }

        return Kind == MessageKind.Warning ? $"warning: {text}" : text;
    }
}
