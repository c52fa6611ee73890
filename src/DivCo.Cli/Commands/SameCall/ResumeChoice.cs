using System.CommandLine;
using DivCo.Cli.Options;
using DivCo.Cli.Output;

namespace DivCo.Cli.Commands;

/// <summary>The user's choice about earlier sweeps.</summary>
/// <param name="Id">The sweep that the user has named. Null to find it by its name and settings.</param>
internal sealed record ResumeChoice(Resume Mode, string? Id = null)
{
    /// <exception cref="CommandException">Two options contradict each other.</exception>
    public static ResumeChoice Read(ParseResult arguments)
    {
        var id = arguments.GetValue(Arguments.Id);
        var named = arguments.GetValue(Arguments.ResumeId);
        return (named, arguments.GetValue(Arguments.Resume), arguments.GetValue(Arguments.NoResume)) switch
        {
            (null, false, false) => new(Resume.Default, id),
            (null, true, false) => new(Resume.Yes, id),
            (null, false, true) => new(Resume.No, id),
            (null, true, true) => throw Contradict("--resume and --no-resume"),
            (_, _, true) => throw Contradict("--resume-id and --no-resume"),
            _ when id is not null && id != named => throw Contradict($"--resume-id {named} and --id {id}"),
            _ => new(Resume.Named, named),
        };

        static CommandException Contradict(string options) =>
            new(ExitCode.Usage, $"{options} contradict each other; remove one of them");
    }
}

internal enum Resume
{
    Default,

    /// <summary><c>resume=True</c>: don't repeat work that the same code has done with the same data.</summary>
    Yes,

    /// <summary><c>resume=False</c>: train anew.</summary>
    No,

    /// <summary><c>resume="ID"</c>: continue this sweep, also across an edit.</summary>
    Named,
}
