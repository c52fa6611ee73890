using System.Security.Cryptography;
using DivCo.Api.V1;
using DivCo.Formats;

namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>Hashes of the final weights and training state. Two runs have equal hashes only if they agree in every bit.</summary>
internal sealed record Hashes(string Weights, string State)
{
    /// <summary>
    /// Reads the hashes of the only trial from the output of <c>divco run --output json</c>, and checks them against the file on disk.
    /// </summary>
    public static Hashes From(CommandResult run)
    {
        run.MustSucceed();
        return From(ResultsJson.Read<Sweep>(run.Json.GetRawText()));
    }

    /// <summary>Reads the hashes of the last checkpoint of the only trial.</summary>
    public static Hashes From(Sweep sweep)
    {
        var checkpoint = sweep.Status.Trials.Single().Checkpoint;
        var hashes = new Hashes(checkpoint.WeightsSha256, checkpoint.StateSha256);
        MustBeOf(checkpoint.Path, hashes);
        return hashes;
    }

    /// <summary>Checks that <c>sha256sum</c> of the weights file gives the reported hash.</summary>
    private static void MustBeOf(string checkpoint, Hashes hashes) =>
        Assert.Equal(
            hashes.Weights,
            Convert.ToHexStringLower(
                SHA256.HashData(File.ReadAllBytes(Path.Combine(checkpoint, "weights.safetensors")))
            )
        );
}
