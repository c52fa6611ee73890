using DivCo.Api.V1;
using DivCo.Cluster.Options;
using DivCo.Cluster.Results;
using DivCo.Cluster.Sweeps;
using DivCo.Formats;
using Grpc.Core;

namespace DivCo.Cluster.Server;

/// <summary>The gRPC service for the checkpoints and sample pictures of a trial.</summary>
internal sealed class CheckpointService(IGrainFactory grains, ServerOptions options)
    : Api.V1.CheckpointService.CheckpointServiceBase
{
    public override async Task<ListCheckpointsResponse> List(
        ListCheckpointsRequest request,
        ServerCallContext context
    ) => new() { Checkpoints = { await GetCheckpoints(request.TrialId) } };

    public override async Task<ListSamplesResponse> ListSamples(
        ListSamplesRequest request,
        ServerCallContext context
    ) => new() { Samples = { (await GetFiles(request.TrialId)).ListSamples() } };

    public override async Task<FileChunk> DownloadSample(DownloadSampleRequest request, ServerCallContext context) =>
        (await GetFiles(request.TrialId)).ReadSample(request);

    private async Task<IReadOnlyList<Checkpoint>> GetCheckpoints(string trialId)
    {
        var trial = Parse(trialId);
        return await grains.GetGrain<ICoordinatorGrain>(trial.Sweep).Checkpoints(trial.Index)
            ?? throw ApiErrors.NotFound(trialId);
    }

    private async Task<TrialFiles> GetFiles(string trialId)
    {
        // This call throws if the trial doesn't exist. After it, a missing folder only means that the trial has no such files.
        await GetCheckpoints(trialId);
        var trial = Parse(trialId);
        return new TrialFiles(trial, options.GetTrialFolders(trial));
    }

    private static TrialId Parse(string id) =>
        TrialId.TryParse(id, out var trial) ? trial : throw ApiErrors.NotFound(id);
}
