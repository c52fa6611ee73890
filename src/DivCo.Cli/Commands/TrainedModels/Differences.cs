using DivCo.Cli.Output;

namespace DivCo.Cli.Commands;

/// <summary>The reasons why this machine can't give the bits that a trial had.</summary>
/// <param name="refusal">The start of the error, such as "step 3 of a/0 can't be recomputed exactly". Null if the user accepts an approximation.</param>
internal sealed class Differences(string? refusal)
{
    /// <summary>The first reason, from which later ones follow. Null if there is none.</summary>
    public string? First { get; private set; }

    /// <exception cref="CommandException">The user doesn't accept an approximation.</exception>
    public void Add(string reason)
    {
        if (refusal is not null)
        {
            throw new CommandException(
                ExitCode.Failed,
                $"{refusal}: {reason}; to accept an approximation, add --inexact (in Python: inexact=True)"
            );
        }

        First ??= reason;
    }
}
