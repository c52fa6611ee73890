using DivCo.Api.V1;
using Google.Protobuf;

namespace DivCo.Sweeps.Tests;

internal static class Specs
{
    /// <summary>Parses a spec from protobuf's JSON, so that tests look like the files that users write.</summary>
    public static SweepSpec Of(string json) => JsonParser.Default.Parse<SweepSpec>(json);

    public static SweepSpec Valid() =>
        Of(
            """
            {"name": "fashion-tau", "seed": 42, "method": "random",
             "parameters": {
               "lambda_contra": {"distribution": "log_uniform", "min": 0.1, "max": 10},
               "tau": {"values": [0.1, 0.5, 1.0]}},
             "limits": {"max_trials": 12, "max_concurrent": 2},
             "resources": {"workers": 2},
             "trial": {"batch_size": 64, "negatives": 10, "shards": {"data": 4}, "model": {"width": 32}}}
            """
        );
}
