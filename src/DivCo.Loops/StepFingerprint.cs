using System.Security.Cryptography;
using System.Text.Json;
using DivCo.Children;
using DivCo.Collectives;

namespace DivCo.Loops;

/// <summary>All that the workers of a trial must have in common.</summary>
/// <param name="Proof">That of the first rehearsal. Null if the trial isn't exact.</param>
internal sealed record StepFingerprint(PythonStepDefinition Definition, StateProof? Proof)
{
    /// <summary>Checks that all ranks have created the same step, and compute the same bits with it.</summary>
    public void Compare(Communicator communicator, RankMessages messages)
    {
        if (communicator.Size == 1)
        {
            return;
        }

        object?[] parts = [Definition.Networks, Definition.Rows?.Count, Proof is null ? null : Definition.Rows, Proof];
        var own = SHA256.HashData(JsonSerializer.SerializeToUtf8Bytes(parts));
        var all = messages.Gather(own);
        if (communicator.Quorum.Members.Where((_, rank) => !all[rank].SequenceEqual(own)).ToList() is [_, ..] others)
        {
            throw new ChildException(
                ChildFault.Refused,
                $"{string.Join(", ", others)} and {communicator.Device} compute different bits from the loop's initial weights and first examples. "
                    + $"Give all workers the same files and libraries ({communicator.Device} has {Definition.DescribeVersions()}), "
                    + "draw initial weights from PyTorch's generator, and let nothing choose kernels by the clock, as triton.autotune does"
            );
        }
    }
}
