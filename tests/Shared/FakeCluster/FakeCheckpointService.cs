using DivCo.Api.V1;
using Grpc.Core;

namespace DivCo.Tests;

internal sealed class FakeCheckpointService(FakeCluster cluster) : CheckpointService.CheckpointServiceBase
{
    public override Task<ListCheckpointsResponse> List(ListCheckpointsRequest request, ServerCallContext context)
    {
        var trial = cluster.FindTrial(request.TrialId);
        if (trial.Checkpoint is not null)
        {
            return Task.FromResult(new ListCheckpointsResponse { Checkpoints = { trial.Checkpoint } });
        }

        return Task.FromResult(
            new ListCheckpointsResponse
            {
                Checkpoints = { Steps(trial).TakeLast(3).Select(step => FakeSweep.CheckpointOf(trial, step)) },
            }
        );
    }

    public override Task<ListSamplesResponse> ListSamples(ListSamplesRequest request, ServerCallContext context)
    {
        var trial = cluster.FindTrial(request.TrialId);
        if (!cluster.HasPictures)
        {
            return Task.FromResult(new ListSamplesResponse());
        }

        return Task.FromResult(
            new ListSamplesResponse
            {
                Samples =
                {
                    Steps(trial).Select(step => new Sample { TrialId = trial.Id, Name = $"step-{step:000000}.png" }),
                },
            }
        );
    }

    public override Task<FileChunk> DownloadSample(DownloadSampleRequest request, ServerCallContext context)
    {
        cluster.Admit(context);
        return Task.FromResult(cluster.Picture(request));
    }

    private static IEnumerable<int> Steps(Trial trial) =>
        Enumerable.Range(1, trial.Step / FakeSweep.Every).Select(number => number * FakeSweep.Every);
}
