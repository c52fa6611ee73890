namespace DivCo.EndToEnd.Tests.Scenarios;

/// <summary>A client that protoc generates from the files in protos, for Python's gRPC. It must work beside our package.</summary>
public sealed class ForeignClientTests
{
    private const string Python = "/usr/bin/python3",
        Plugin = "/usr/bin/grpc_python_plugin";

    private const string Client = $$"""
        import glob, os, subprocess, sys
        import grpc
        from google.protobuf import json_format

        sys.dont_write_bytecode = True
        sys.path.append(sys.argv[1] + "/src/python")
        import divco
        assert callable(divco.run)

        protos = sys.argv[1] + "/protos"
        subprocess.run(["protoc", "--plugin=protoc-gen-grpc_python={{Plugin}}", "-I" + protos, "--python_out=.", "--grpc_python_out=.",
                        *glob.glob(protos + "/divco_api/v1/*.proto")], check=True)
        from divco_api.v1 import sweep_pb2, sweep_service_pb2, sweep_service_pb2_grpc

        credentials = grpc.composite_channel_credentials(
            grpc.ssl_channel_credentials(open(os.environ["DIVCO_CA"], "rb").read()), grpc.access_token_call_credentials(os.environ["DIVCO_TOKEN"]))
        channel = grpc.secure_channel(os.environ["DIVCO_SERVER"].split("/")[2], credentials, [("grpc.enable_http_proxy", 0)])
        sweeps = sweep_service_pb2_grpc.SweepServiceStub(channel)
        trial = dict(dataset=dict(name="modes"), model=dict(width=4), batch_size=8, negatives=4, steps=4)
        spec = json_format.ParseDict(dict(name="foreign", trial=trial), sweep_pb2.SweepSpec())
        sweep = sweeps.Submit(sweep_service_pb2.SubmitRequest(spec=spec))
        for sweep in sweeps.Watch(sweep_service_pb2.WatchSweepRequest(id=sweep.id)):
            if sweep.status.state in (sweep_pb2.STATE_SUCCEEDED, sweep_pb2.STATE_FAILED):
                break
        print(sweep.id, sweep.status.trials[0].checkpoint.weights_sha256)
        """;

    [Fact]
    public async Task It_submits_and_watches_a_sweep_over_TLS_with_a_token()
    {
        await using var scenario = new Scenario();
        var hasTools =
            File.Exists(Plugin)
            && await scenario.Start("python3", Python, ["-c", "import grpc, google.protobuf"]).WaitForExit() == 0;
        Assert.SkipWhen(
            !hasTools && Environment.GetEnvironmentVariable("CI") != "true",
            "needs Debian's protobuf-compiler, protobuf-compiler-grpc, python3-grpcio and python3-protobuf"
        );

        var tls = await scenario.Secure("submitter");
        await scenario.Server("only", options: ["--tls", tls, "--tokens", scenario.TokenFile()]);
        var client = scenario.Start("client", Python, [scenario.Write("client.py", Client), Installation.Repository]);
        Assert.True(await client.WaitForExit(Deadline.Training) == 0, $"{client}");
        var printed = client.Output.Lines[0].Split(' ');
        Assert.Equal(Hashes.From((await scenario.Sweep(printed[0]).TryGet())!).Weights, printed[1]);
    }
}
