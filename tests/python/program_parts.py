"""The parts from which programs.py writes training scripts. Each is a piece of code for its template.

Each part changes the weights. So they show any state that a resume, an audit or a validation has lost or changed.
"""

from typing import NamedTuple


class Part(NamedTuple):
    """The lines of one feature.

    Attributes:
        setup: Those in `main`.
        before: Those before the loss. They may add to `shift`, which moves the target.
        after: Those after the optimizer's step.
        before_validation, after_validation: Those in `validate`. The later ones have its `error`, equal in all ranks.
    """

    setup: str = ""
    before: str = ""
    after: str = ""
    before_validation: str = ""
    after_validation: str = ""


class Value(NamedTuple):
    """A type of value. VALUE stands for the place that holds it.

    Attributes:
        first: The expression for its first value.
        change: The lines that give it the next one.
        number: An expression that turns it into a number.
    """

    first: str
    change: str
    number: str = "VALUE"


class Place(NamedTuple):
    """A place for a value. NAME stands for a new name.

    Attributes:
        expression: Reads or assigns the value.
        setup: The line that creates its holder.
        keyword: The declaration that an inner function needs to assign it.
    """

    expression: str
    setup: str = ""
    keyword: str = ""


LAYERS = {
    "plain": "nn.Tanh()",
    "dropout": "nn.Dropout(0.2)",
    "batch_norm": "nn.BatchNorm1d(4)",
    "cumulative_norm": "nn.BatchNorm1d(4, momentum=None)",
    "spectral_norm": "nn.utils.spectral_norm(nn.Linear(4, 4))",
    "parametrized": "parametrizations.spectral_norm(nn.Linear(4, 4))",
    "weight_norm": "parametrizations.weight_norm(nn.Linear(4, 4))",
    "orthogonal": "parametrizations.orthogonal(nn.Linear(4, 4))",
    "observer": "torch.ao.quantization.FakeQuantize()",
}

OPTIMIZERS = {
    "sgd": "SGD(groups, 0.05, momentum=0.9, nesterov=True)",
    "adam": "Adam(groups, 0.02, amsgrad=True)",
    "fused": "AdamW(groups, 0.02, fused=True)",
    "foreach": "AdamW(groups, 0.02, foreach=True)",
    "tensor_rate": "Adam(groups, torch.tensor(0.02))",
    "rmsprop": "RMSprop(groups, 0.01, momentum=0.5, centered=True)",
    "adagrad": "Adagrad(groups, 0.02)",
    "adadelta": "Adadelta(groups, 0.02)",
    "adamax": "Adamax(groups, 0.02)",
    "nadam": "NAdam(groups, 0.02)",
    "radam": "RAdam(groups, 0.02)",
    "asgd": "ASGD(groups, 0.02)",
    "rprop": "Rprop(groups, 0.02)",
    "adafactor": "Adafactor(groups, 0.02)",
}

GROUPS = {
    "one": "model.parameters()",
    "named": "model.named_parameters()",
    "two": "[{'params': model[0].parameters(), 'lr': 0.01}, {'params': model[1:].parameters()}]",
}


def _schedule(scheduler, call="scheduler.step()"):
    return Part(f"scheduler = {scheduler}", after=call)


def _switch_schedules(first, later, call="later.step()"):
    setup = f"""
        scheduler = {first}
        later = {later}"""
    after = f"""
        if step < 3:
            scheduler.step()
        else:
            {call}"""
    return Part(setup, after=after)


def _assign_to_groups(line):
    after = f"""
        for group in optimizer.param_groups:
            {line}"""
    return Part(after=after)


_WARM_UP = "LambdaLR(optimizer, lambda count: min(1, (count + 1) / 4))"
_COSINE = "CosineAnnealingLR(optimizer, 12)"
_PLATEAU = "ReduceLROnPlateau(optimizer, 'max', 0.5, 0)"
_FRACTIONAL_STEP = "scheduler.step(epoch + batch_idx / 4)"

SCHEDULES = {
    "none": Part(),
    "step": _schedule("StepLR(optimizer, 2, 0.7)"),
    "milestones": _schedule("MultiStepLR(optimizer, [1, 7], 0.5)"),
    "cosine": _schedule(_COSINE),
    "restarts": _schedule("CosineAnnealingWarmRestarts(optimizer, 2, 2)"),
    "one_cycle": _schedule("OneCycleLR(optimizer, 0.05, 14, cycle_momentum='betas' in optimizer.defaults)"),
    "cyclic": _schedule("CyclicLR(optimizer, 0.005, 0.05, 3, mode='triangular2', cycle_momentum=False)"),
    "function": _schedule(_WARM_UP),
    "multiplicative": _schedule("MultiplicativeLR(optimizer, lambda count: 0.9)"),
    "sequential": _schedule(f"SequentialLR(optimizer, [LinearLR(optimizer, 0.1, 1, 2), {_COSINE}], [2])"),
    "sequential_function": _schedule(f"SequentialLR(optimizer, [{_WARM_UP}, {_COSINE}], [2])"),
    "chained": _schedule("ChainedScheduler([LinearLR(optimizer, 0.1, 1, 3), ExponentialLR(optimizer, 0.9)])"),
    "swa": _schedule("swa_utils.SWALR(optimizer, 0.005, 5)"),
    "fractional": _schedule("CosineAnnealingWarmRestarts(optimizer, 2)", _FRACTIONAL_STEP),
    "fractional_function": _schedule("LambdaLR(optimizer, lambda count: 0.9**count)", _FRACTIONAL_STEP),
    "plateau": _schedule(_PLATEAU, "scheduler.step(add_up(loss))"),
    "own_warm_up": _schedule(
        _COSINE,
        """
        if step < 3:
            optimizer.param_groups[0]['lr'] = 0.01 * (step + 1)
        else:
            scheduler.step()""",
    ),
    "halved": _schedule(
        _WARM_UP,
        """
        if step == 3:
            scheduler.base_lrs = [rate / 2 for rate in scheduler.base_lrs]
        scheduler.step()""",
    ),
    "two_phases": _switch_schedules("ExponentialLR(optimizer, 1.1)", "ExponentialLR(optimizer, 0.8)"),
    "function_then_cosine": _switch_schedules(_WARM_UP, _COSINE),
    "function_then_plateau": _switch_schedules(_WARM_UP, _PLATEAU, "later.step(add_up(loss))"),
    "assigned": _assign_to_groups("group['lr'] = 0.03 / (1 + step)"),
    "decayed": _assign_to_groups("group['lr'] = group['lr'] * 0.8"),
    "weight_decay": _assign_to_groups("group['weight_decay'] = 0.01 * step"),
}

SCHEDULE_CONDITIONS = ["True", "is_due", "is_last_batch"]

AVERAGES = {
    "none": Part(),
    "in_place": Part(
        "ema = build().requires_grad_(False).eval()",
        "shift += 0.1 * ema(x)",
        """
        for old, new in zip(ema.parameters(), model.parameters()):
            old.lerp_(new.detach(), 0.3)""",
    ),
    "assigned": Part(
        "ema = build().requires_grad_(False).eval()",
        "shift += 0.1 * ema(x)",
        """
        for old, new in zip(ema.parameters(), model.parameters()):
            old.data = 0.7 * old.data + 0.3 * new.data""",
    ),
    "averaged_model": Part(
        "ema = swa_utils.AveragedModel(build()[0]).eval()",
        "shift += 0.1 * ema(x).detach()",
        """
        if step >= 2:
            ema.update_parameters(model[0])""",
    ),
    "lazy": Part(
        "shadow = {}",
        "shift += sum(average.mean() for average in shadow.values())",
        """
        for name, new in model.named_parameters():
            shadow[name] = 0.7 * shadow.get(name, new.detach()) + 0.3 * new.detach()""",
    ),
}

EXTRAS = {
    "lookahead": Part(
        "slow = [weight.detach().clone() for weight in model.parameters()]",
        after="""
        if step % 5 == 4:
            for old, new in zip(slow, model.parameters()):
                old.lerp_(new.data, 0.5)
                new.data.copy_(old)""",
    ),
    "best_weights": Part(
        "best = {}",
        after="""
        if step == 2:
            best.update(copy.deepcopy(model[0].state_dict()))
        if step == 9:
            model[0].load_state_dict(best)""",
    ),
    "optimizer_reset": Part(
        after="""
        if step == 5 and not isinstance(optimizer, torch.optim.Adagrad):  # only its constructor creates its state
            optimizer.state.clear()"""
    ),
    "counter_in_a_group": Part(
        "optimizer.param_groups[0]['count'] = 0",
        "shift += optimizer.param_groups[0]['count']",
        "optimizer.param_groups[0]['count'] += 1",
    ),
    "clamp": Part(after="model[0].weight.data.clamp_(-0.4, 0.4)"),
    "global_generators": Part(before="shift += random.random() + numpy.random.rand() + torch.rand(())"),
    "own_generators": Part(
        """
        of_python = random.Random(1)
        of_numpy = numpy.random.default_rng(2)
        of_torch = torch.Generator().manual_seed(3)""",
        "shift += of_python.gauss(0, 1) + of_numpy.normal() + torch.rand((), generator=of_torch)",
    ),
    "sobol": Part("sobol = torch.quasirandom.SobolEngine(4, True, 1)", "shift += sobol.draw(4)"),
    "pool": Part(
        "pool = []",
        "shift += 0.1 * random.choice(pool) if pool else 0",
        """
        pool.insert(random.randrange(len(pool) + 1), output.detach().float()[0])
        del pool[5:]""",
    ),
    "queue": Part(
        """
        queue = torch.zeros(4, 12)
        pointer = torch.zeros(1, dtype=torch.long)""",
        "shift += queue.mean(1)",
        """
        queue[:, int(pointer) : int(pointer) + 4] = output.detach().T
        pointer[0] = (pointer + 4) % 12""",
    ),
    "unfreeze": Part(
        after="""
        if step in (1, 5):
            model[0].requires_grad_(step == 5)"""
    ),
    "freeze_statistics": Part(
        after="""
        if step == 5:
            model[1].eval()"""
    ),
    "less_dropout": Part(
        "noise = nn.Dropout(0.5)",
        "shift += noise(x)",
        """
        if step == 5:
            noise.p = 0.1""",
    ),
    "dropout_schedule": Part(
        "fading = nn.Dropout(0.5)",
        "shift += fading(x)",
        """
        if is_last_batch:
            fading.p *= 0.5""",
    ),
    "momentum_schedule": Part(
        after="""
        if is_last_batch:
            model[1].momentum = 0.5 / (1 + epoch)"""
    ),
    "hidden_state": Part(
        """
        cell = nn.GRUCell(4, 4).requires_grad_(False)
        hidden = [None]""",
        """
        hidden[0] = cell(x, hidden[0])
        shift += hidden[0]""",
        """
        if is_last_batch:
            hidden[0] = None""",
    ),
    "alias": Part(
        """
        history = []
        logs = {'loss': history}""",
        "shift += sum(logs['loss'][-2:])",
        "history.append(loss.item())",
    ),
    "view": Part(
        """
        flat = torch.zeros(8)
        middle = flat[2:6]""",
        "shift += flat.sum()",
        "middle.add_(0.01)",
    ),
    "swapped_networks": Part(
        "pair = [nn.Linear(4, 4), nn.Linear(4, 4)]",
        "shift += pair[0](x).detach()",
        """
        if step % 3 == 2:
            pair.reverse()""",
    ),
    "shuffled_order": Part(
        "order = list(range(4))",
        "shift += order[batch_idx]",
        """
        if is_last_batch:
            random.shuffle(order)""",
    ),
    "weights_as_keys": Part(
        "previous = {}",
        "shift += sum(value.sum() for value in previous.values())",
        "previous.update({weight: weight.detach() * 0.1 for weight in model[0].parameters()})",
    ),
    "pruning": Part(
        "prune.identity(model[2], 'bias')",
        after="""
        if step == 5:
            model[2].bias_mask[0] = 0""",
    ),
    "timer": Part(
        """
        clock = {'last': time.perf_counter(), 'steps': 0}
        durations = Meter()""",
        "shift += clock['steps']",
        """
        durations.add(time.perf_counter() - clock['last'])
        clock.update(last=time.perf_counter(), steps=clock['steps'] + 1)""",
    ),
    "meter_of_an_epoch": Part(
        "meters = {}",
        """
        if batch_idx == 0:
            meters['x'] = Meter()
        meters['x'].add(x.sum().item())
        shift += meters['x'].total""",
    ),
    "cache": Part("masks = {}", "shift += masks.setdefault((step % 3, x.device), torch.rand(4))"),
    "memo": Part("table = functools.cache(lambda size: torch.arange(size).sum())", "shift += table(step % 3)"),
    "progress_bar": Part(
        """
        from tqdm import tqdm
        bar = tqdm(loader, file=io.StringIO())""",
        after="""
        bar.update()
        bar.set_postfix(loss=loss.item())""",
    ),
    "multiplier": Part(
        """
        log_alpha = torch.zeros((), requires_grad=True)
        dual = torch.optim.Adam([log_alpha], 0.1)""",
        "shift += log_alpha.detach()",
        """
        dual.zero_grad()
        (log_alpha * (1 + step)).backward()
        dual.step()""",
    ),
}

STEERING = {
    "plateau": Part(
        "on_plateau = ReduceLROnPlateau(optimizer, 'min', 0.5, 1, threshold=0.9)",
        after_validation="on_plateau.step(error)",
    ),
    "patience": Part(
        "record = {'best': float('inf'), 'bad': 0}",
        after_validation="""
        record['bad'] = 0 if error < 0.5 * record['best'] else record['bad'] + 1
        record['best'] = min(record['best'], error)
        optimizer.param_groups[0]['lr'] *= 0.8 ** record['bad']""",
    ),
    "rollback": Part(
        "kept = {}",
        after_validation="""
        if kept:
            model[0].load_state_dict(kept)
            kept.clear()
        else:
            kept.update(copy.deepcopy(model[0].state_dict()))""",
    ),
    "swapped_average": Part(
        "smooth = model[0].weight.detach().clone()",
        after="smooth.lerp_(model[0].weight.detach(), 0.3)",
        before_validation="""
        trained = model[0].weight.detach().clone()
        model[0].weight.data.copy_(smooth)""",
        after_validation="model[0].weight.data.copy_(trained)",
    ),
    "curriculum": Part(
        "errors = []", "shift += sum(errors[-2:]) + len(errors)", after_validation="errors.append(error)"
    ),
    "own_loss": Part(
        "mine = [0.0]", "shift += mine[0]", after_validation="mine[0] = loss.item()  # differs between the ranks"
    ),
    "position": Part("seen = [0]", "shift += seen[0]", after_validation="seen[0] = step + 0.3 * epoch"),
    "thaw": Part(after_validation="model[0].bias.requires_grad_(epoch != 1)"),
}
"""The ways in which a validation changes the training."""

VALUES = {
    "int": Value("0", "VALUE += 1"),
    "float": Value("float('inf')", "VALUE = min(VALUE, 9.0) * 0.9", "min(VALUE, 10)"),
    "optional": Value("None", "VALUE = (VALUE or 1) * 1.1", "VALUE or 0"),
    "flag": Value("False", "VALUE = not VALUE"),
    "text": Value("''", "VALUE += 'é'", "len(VALUE)"),
    "tuple": Value("()", "VALUE = (*VALUE, (step, None))", "len(VALUE)"),
    "list": Value("[]", "VALUE.append(step)", "sum(VALUE)"),
    "deque": Value("collections.deque(maxlen=2)", "VALUE.append(step)", "sum(VALUE)"),
    "new_deque": Value("None", "VALUE = collections.deque([*(VALUE or ()), step], 2)", "sum(VALUE or ())"),
    "set": Value("set()", "VALUE.add(step * 37 % 64)", "sum(VALUE) / 50"),
    "counter": Value("collections.Counter()", "VALUE[step % 3] += 1", "VALUE[0] + len(VALUE.most_common(2))"),
    "defaultdict": Value(
        "collections.defaultdict(list)", "VALUE[step % 2, 'a'].append(step)", "sum(map(sum, VALUE.values()))"
    ),
    "ordered": Value(
        "collections.OrderedDict(a=1, b=2, c=3)", "VALUE.move_to_end(next(iter(VALUE)))", "next(iter(VALUE.values()))"
    ),
    "rotated": Value(
        "dict(a=1, b=2, c=3)",
        """
        oldest = next(iter(VALUE))
        VALUE[oldest] = VALUE.pop(oldest)""",
        "next(iter(VALUE.values()))",
    ),
    "bank": Value(
        "{}",
        """
        VALUE[step] = step
        if len(VALUE) > 3:
            del VALUE[next(iter(VALUE))]""",
        "sum(VALUE.values()) / 10",
    ),
    "pair": Value("(0, 1)", "VALUE = (VALUE[1], sum(VALUE))", "VALUE[0] / 10"),
    "enum": Value("Phase.A", "VALUE = Phase((VALUE.value + 1) % 3)", "VALUE.value"),
    "numpy_scalar": Value("numpy.float32(1)", "VALUE *= numpy.float32(1.1)", "VALUE / 3"),
    "array": Value("numpy.zeros(3)", "VALUE += step", "VALUE.sum() / 10"),
    "growing_array": Value("numpy.zeros(0)", "VALUE = numpy.append(VALUE, step)", "VALUE.sum() / 10"),
    "tensor": Value("torch.zeros(())", "VALUE.add_(0.3)"),
    "new_tensor": Value("0.0", "VALUE = VALUE + loss.detach()", "VALUE / 10"),
    "growing_tensor": Value("torch.zeros(0, 4)", "VALUE = torch.cat([VALUE, x])", "VALUE.sum() / 10"),
    "transposed": Value("torch.ones(9, 7)", "VALUE = (VALUE.T + torch.rand(VALUE.T.shape)) / 2", "VALUE.sum(0).sum()"),
    "bfloat16": Value("torch.ones(2, dtype=torch.bfloat16)", "VALUE = VALUE * 1.1", "VALUE.sum()"),
    "new_object": Value("Box(0)", "VALUE = Box(VALUE.value + 1)", "VALUE.value"),
    "named_tuple": Value("Point(0, [])", "VALUE = Point(VALUE.x + 1, [VALUE.x])", "VALUE.x + sum(VALUE.rest)"),
    "with_a_time": Value(
        "{'count': 0, 'time': 0.0}", "VALUE.update(count=VALUE['count'] + 1, time=time.time())", "VALUE['count']"
    ),
    "meter": Value("Meter()", "VALUE.add(loss.item())", "VALUE.total / (VALUE.count + 1)"),
}

PLACES = {
    "variable": Place("NAME", keyword="nonlocal"),
    "dictionary": Place("NAME['a'][1]", "NAME = {'a': {}}"),
    "namespace": Place("NAME.value", "NAME = argparse.Namespace()"),
    "dataclass": Place("NAME.value", "NAME = Box()"),
    "slots": Place("NAME.value", "NAME = Slots()"),
    "own_module": Place("NAME.value", "NAME = Own()"),
    "weight": Place("model[0].weight.NAME"),
    "model": Place("model.NAME"),
    "global": Place("NAME", "global NAME", keyword="global"),
    "class": Place("Own.NAME"),
    "bare_class": Place("Bare.NAME"),
    "function": Place("add_up.NAME"),
    "inner_function": Place("NAME.value", "def NAME(): pass"),
    "default": Place("NAME()[0]", "def NAME(kept=[None]): return kept"),
    "keyword_default": Place("NAME()['a']", "def NAME(*, kept={}): return kept"),
    "closure": Place("NAME()[0]", "NAME = (lambda kept: lambda: kept)([None])"),
    "optimizer": Place("optimizer.NAME"),
    "group": Place("optimizer.param_groups[0]['NAME']['a']", "optimizer.param_groups[0]['NAME'] = {}"),
}

GROUP_VALUES = ["int", "list", "deque", "set", "counter", "ordered", "rotated", "bank", "array", "tensor"]
"""A group is part of its optimizer's state_dict, which may have neither times nor objects."""

WRITES = {"always": "True", "each_epoch": "is_last_batch", "late": "step >= 5"}
READS = {"always": "True", "rarely": "step % 5 == 0"}
