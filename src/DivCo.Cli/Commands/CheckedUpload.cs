using DivCo.Api.V1;
using DivCo.Cli.Connection;
using DivCo.Cli.Output;
using DivCo.Submit;
using DivCo.Sweeps.Settings;

namespace DivCo.Cli.Commands;

/// <summary>A <see cref="SweepUpload"/> that first prints the report on the images.</summary>
internal static class CheckedUpload
{
    /// <summary>Sends the code and the weights, and the images at absolute paths that only this machine has.</summary>
    /// <param name="isNew">True to also report on the images that the cluster has already, if this machine sees them too.</param>
    /// <inheritdoc cref="SweepUpload.SendAsync" path="/returns|/exception"/>
    public static async Task<SweepSpec> SendAsync(
        ClusterConnection connection,
        ResolvedSpec spec,
        Terminal terminal,
        CancellationToken cancel,
        bool isNew = false
    )
    {
        var upload = new Transfer(connection, terminal, cancel).Sweeps;
        var unseen = await upload.ListUnseenFoldersAsync(spec.Given);
        var needsCheck = unseen.Count > 0 || (isNew && SweepUpload.ListLocalFolders(spec.Given).Count > 0);
        if (needsCheck && await DataCheck.RunAsync(spec, terminal, cancel) is (not ExitCode.Ok and var code, _))
        {
            throw new CommandException(code);
        }

        return await upload.SendAsync(spec, unseen);
    }
}
