using System.CommandLine;
using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Options;
using DivCo.Cli.Output;
using DivCo.Cluster.Results;
using DivCo.Formats;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>A request of <c>extend</c> or <c>resume</c> for a sweep that no server has. The command then trains like <c>divco run</c>.</summary>
/// <param name="Before">The sweep as its folder has it.</param>
/// <param name="Planned">A spec with the code and the limits that the servers will need.</param>
/// <param name="Send">Sends the request to a server.</param>
internal sealed record SweepAmendment(Sweep Before, ResolvedSpec Planned, Func<ClusterConnection, Task<Sweep>> Send)
{
    public SweepFolder Folder => new(Before.Status.Results);

    /// <summary>Returns true if a command may have to train by itself.</summary>
    public static bool MayTrain(ParseResult arguments) =>
        !Arguments.NamesServer(arguments) || arguments.IsGiven(Arguments.Results);

    /// <summary>Prints a warning if the command names devices, although a server trains the sweep.</summary>
    public static void MentionUnusedDevices(ParseResult arguments, Terminal terminal)
    {
        if (arguments.GetValue(Arguments.Devices) is { } devices)
        {
            terminal.WriteNotice($"not using --devices {devices}, because a server already has the sweep");
        }
    }

    /// <summary>Returns the request that resumes a sweep or one of its trials, and prints the server's plan.</summary>
    public static SweepAmendment ForResuming(Sweep sweep, ResumeRequest request, Terminal terminal) =>
        new(sweep, ResolvedSpec.Of(sweep.Spec), async server =>
        {
            var resumed = await server.Sweeps.ResumeAsync(request, server.CheckDeadline);
            if (resumed.SubmitNotice != "")
            {
                terminal.WriteInfo($"resuming {request.Id}: {resumed.SubmitNotice}");
            }

            return resumed;
        });

    /// <exception cref="CommandException">Only another version of divco can continue the sweep.</exception>
    public void RequireThisVersion()
    {
        if (OtherVersion.Explain(Folder) is { } refusal)
        {
            throw new CommandException(ExitCode.Failed, refusal);
        }
    }
}
