using DivCo.Api.V1;
using DivCo.Formats;
using Google.Protobuf.WellKnownTypes;
using Google.Rpc;
using Grpc.Core;

namespace DivCo.Tests;

internal sealed class FakeSweepService(FakeCluster cluster) : SweepService.SweepServiceBase
{
    /// <summary>Gives the id and the spec to the cluster's only sweep. Refuses the ids "taken" and "refused".</summary>
    public override Task<Sweep> Submit(SubmitRequest request, ServerCallContext context)
    {
        cluster.Calls.Add($"submit {request.Id}");
        if (request.Id == "taken")
        {
            throw new RpcException(new(StatusCode.AlreadyExists, "taken is another sweep; choose another id"));
        }

        if (request.Spec?.Name == "lost")
        {
            throw new RpcException(new(StatusCode.Unavailable, "the answer was lost"));
        }

        if (request.Id == "refused")
        {
            throw new Google.Rpc.Status
            {
                Code = (int)StatusCode.InvalidArgument,
                Message = "bad",
                Details =
                {
                    Any.Pack(
                        new BadRequest
                        {
                            FieldViolations =
                            {
                                new BadRequest.Types.FieldViolation
                                {
                                    Field = "trial.tau",
                                    Description = "0 is not allowed",
                                },
                            },
                        }
                    ),
                },
            }.ToRpcException();
        }

        cluster.Change(sweep =>
        {
            sweep.Id = request.Id.Length > 0 ? request.Id : "demo";
            sweep.Spec = request.Spec;
            return sweep;
        });
        return Task.FromResult(cluster.Sweep);
    }

    public override Task<Sweep> Get(GetSweepRequest request, ServerCallContext context)
    {
        cluster.Admit(context);
        return Task.FromResult(cluster.Read(request.Id, WithoutTrials));
    }

    public override async Task GetWhole(
        GetWholeRequest request,
        IServerStreamWriter<Sweep> answers,
        ServerCallContext context
    )
    {
        cluster.Admit(context);
        foreach (var part in SweepAnswers.Split(cluster.Find(request.Id)))
        {
            await answers.WriteAsync(part, context.CancellationToken);
        }
    }

    /// <summary>The first page is empty, so a client that doesn't ask for the next one sees nothing.</summary>
    public override Task<ListSweepsResponse> List(ListSweepsRequest request, ServerCallContext context)
    {
        cluster.Admit(context);
        if (request.PageToken == "")
        {
            return Task.FromResult(new ListSweepsResponse { NextPageToken = "more" });
        }

        return Task.FromResult(
            new ListSweepsResponse { Sweeps = { cluster.Listed ?? cluster.ReadAll(WithoutTrials) } }
        );
    }

    public override Task<ListTrialsResponse> ListTrials(ListTrialsRequest request, ServerCallContext context)
    {
        cluster.Admit(context);
        return Task.FromResult(cluster.Read(request.SweepId, sweep =>
            {
                var trials = sweep.Status.Trials.Where(trial =>
                    (trial.Revision > request.ChangedAfter || request.ChangedAfter == 0)
                    && (request.States.Count == 0 || request.States.Contains(trial.State))
                );
                trials = request.OrderBy == "value" ? FakeSweep.BestFirst(trials) : trials;
                var from = request.PageToken == "" ? 0 : int.Parse(request.PageToken);
                var page = trials.Skip(from).Take(request.PageSize + 1).Select(trial => trial.Clone()).ToList();
                return new ListTrialsResponse
                {
                    Trials = { page.Take(request.PageSize) },
                    NextPageToken = page.Count > request.PageSize ? $"{from + request.PageSize}" : "",
                    Revision = sweep.Status.Revision,
                };
            }));
    }

    public override Task<Trial> GetTrial(GetTrialRequest request, ServerCallContext context)
    {
        cluster.Admit(context);
        return Task.FromResult(cluster.FindTrial(request.Id));
    }

    public override async Task History(
        HistoryRequest request,
        IServerStreamWriter<MetricsReport> answers,
        ServerCallContext context
    )
    {
        cluster.Admit(context);
        foreach (
            var report in cluster
                .History(cluster.FindTrial(request.TrialId))
                .Where(report => report.Step > request.AfterStep)
        )
        {
            await answers.WriteAsync(report, context.CancellationToken);
        }
    }

    public override async Task Logs(
        LogsRequest request,
        IServerStreamWriter<LogLine> answers,
        ServerCallContext context
    )
    {
        cluster.Admit(context);
        cluster.Find(request.TrialId);
        for (var line = 0; line < (request.Follow ? 2 : 1); line++)
        {
            await answers.WriteAsync(
                new LogLine
                {
                    At = Timestamp.FromDateTimeOffset(new(2026, 11, 23, 12, 0, line, TimeSpan.Zero)),
                    Server = "silo-0",
                    Level = "information",
                    Text = $"line {line}",
                    TraceId = "4bf9",
                }
            );
        }
    }

    public override async Task Watch(
        WatchSweepRequest request,
        IServerStreamWriter<Sweep> answers,
        ServerCallContext context
    )
    {
        cluster.Admit(context);
        cluster.Find(request.Id);
        cluster.Calls.Add($"watch after {request.AfterRevision}");
        var breaks = cluster.Breaks;
        for (var seen = request.AfterRevision; ; )
        {
            var sweep = await cluster.WaitForChange(request.Id, seen, breaks, context.CancellationToken);
            await answers.WriteInPartsAsync(sweep, context.CancellationToken);
            seen = sweep.Status.Revision;
            if (sweep.Status.State is State.Stopped or State.Succeeded or State.Failed)
            {
                return;
            }

            cluster.Change(cluster.Next);
            if (Interlocked.Decrement(ref cluster.BreakWatches) >= 0)
            {
                throw new RpcException(new(StatusCode.Unavailable, "the server goes away"));
            }
        }
    }

    public override Task<Sweep> Stop(StopRequest request, ServerCallContext context)
    {
        cluster.Admit(context, AccessRole.Submitter);
        cluster.Calls.Add($"stop {request.Id}");
        if (cluster.Listed?.Find(one => one.Id == request.Id) is { } listed)
        {
            return Task.FromResult(FakeSweep.With(listed, State.Stopping, 120));
        }

        return Task.FromResult(
            IsRepeated(request.RequestId) ? cluster.Find(request.Id) : SetState(request.Id, State.Stopped)
        );
    }

    public override Task<Sweep> Resume(ResumeRequest request, ServerCallContext context)
    {
        cluster.Admit(context, AccessRole.Submitter);
        cluster.Calls.Add(request.Inexact ? $"resume {request.Id} --inexact" : $"resume {request.Id}");
        return Task.FromResult(SetState(request.Id, State.Queued));
    }

    public override Task<ExtensionPlan> PlanResumption(ResumeRequest request, ServerCallContext context)
    {
        cluster.Admit(context, AccessRole.Submitter);
        return Task.FromResult(new ExtensionPlan { Effects = { $"It continues {request.Id}." } });
    }

    public override Task<ExtensionPlan> PlanExtension(ExtendRequest request, ServerCallContext context)
    {
        cluster.Admit(context, AccessRole.Submitter);
        return Task.FromResult(cluster.Plan(request));
    }

    public override Task<Sweep> Extend(ExtendRequest request, ServerCallContext context)
    {
        // The real cluster also refuses too many trials, but with a different message.
        if (request.MoreTrials + (request.Limits?.MaxTrials ?? 0) >= SweepLimits.MaxTrials)
        {
            throw new RpcException(new(StatusCode.FailedPrecondition, "limits.max_trials is out of range"));
        }

        cluster.Admit(context, AccessRole.Submitter);
        cluster.Plan(request);
        if (IsRepeated(request.RequestId))
        {
            return Task.FromResult(cluster.Find(request.Id));
        }

        var extended = cluster.Revise(request.Id, sweep =>
        {
            sweep.Spec.Limits.MergeFrom(request.Limits);
            sweep.Spec.Limits.MaxTrials += request.MoreTrials;
            if (request.HasSteps)
            {
                sweep.Spec.Trial.Steps = request.Steps;
            }

            if (request.HasPriority)
            {
                sweep.Spec.Resources.Priority = request.Priority;
            }
        });
        return Task.FromResult(extended);
    }

    private bool IsRepeated(string requestId) => requestId != "" && !cluster.Requests.Add(requestId);

    /// <summary>Sets the state of a sweep or a trial. A sweep follows its only trial.</summary>
    private Sweep SetState(string id, State state)
    {
        if (cluster.Read(id, sweep => sweep.Id == id || sweep.Status.Trials.Count == 1))
        {
            return cluster.Revise(id, sweep => FakeSweep.With(sweep, state, 120));
        }

        cluster.Change(id, trial => trial.State = state);
        return cluster.Find(id);
    }

    /// <summary>Copies a sweep while its trials are taken out, so it needs the cluster's lock.</summary>
    private static Sweep WithoutTrials(Sweep sweep)
    {
        var trials = sweep.Status.Trials.ToList();
        sweep.Status.Trials.Clear();
        var copy = sweep.Clone();
        sweep.Status.Trials.AddRange(trials);
        return copy;
    }
}
